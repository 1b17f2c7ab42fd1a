package failures

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// releaseWatch is what a waiting plan knows of the consumers of one target.
type releaseWatch struct {
	Old       []string // nil before the first poll
	Running   []string // "" is a consumer that names no release
	Announced string
	Trouble   string
}

func (w *releaseWatch) observe(running []string, err error, failedIn string) {
	w.Trouble = ""
	if err != nil { // an old release is not gone just because nobody can see it
		w.Trouble = " (" + sanitize(err.Error(), maxName) + ")"
		return
	}
	w.Running = nil
	for _, release := range running {
		if release == UnknownRelease {
			release = ""
		}
		w.Running = append(w.Running, sanitize(release, maxName))
	}
	slices.Sort(w.Running)
	w.Running = slices.Compact(w.Running)
	if w.Old != nil {
		return
	}
	// A release that runs beside the failed one is being deployed, so it is the next one.
	w.Old = []string{failedIn}
	if !slices.Contains(w.Running, failedIn) {
		w.Old = slices.DeleteFunc(append(w.Old, w.Running...), func(r string) bool { return r == w.Announced })
	}
}

// verdict returns the new release, or what the plan waits for.
func (w *releaseWatch) verdict(queue string) (release, waitsFor string) {
	for _, r := range w.Running {
		if r != "" && slices.Contains(w.Old, r) {
			return "", fmt.Sprintf("waits until a new release has replaced %s on all consumers of %s%s", r, queue, w.Trouble)
		}
	}
	switch {
	case w.Announced != "":
		return w.Announced, ""
	case len(w.Running) > 0 && !slices.Contains(w.Running, ""):
		return w.Running[0], ""
	}
	return "", fmt.Sprintf("waits for a release, but cannot see which one consumes %s%s. After the deploy, run: holdfast plan deployed QUEUE RELEASE", queue, w.Trouble)
}

// watchReleases looks after the plans that wait, for a release or for their next trial.
func (s *planScheduler) watchReleases(ctx context.Context) error {
	var open []*planRecord
	err := s.db.read(ctx, "looking for waiting plans", func(t *tx) error {
		open = openPlans(t)
		return nil
	})
	for _, p := range open {
		if p.Retry != nil && p.Waits() {
			err = errors.Join(err, s.tendWaiting(ctx, p.ID))
		}
		if p.AwaitsRelease && !slices.ContainsFunc(p.Targets, func(to Target) bool { return s.brokers[to.Broker] == nil }) {
			err = errors.Join(err, s.pollReleases(ctx, p))
		}
	}
	return err
}

func (s *planScheduler) pollReleases(ctx context.Context, was *planRecord) error {
	limited, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	running, errs := make([][]string, len(was.Targets)), make([]error, len(was.Targets))
	for i, target := range was.Targets {
		if poll := s.brokers[target.Broker].Releases; poll != nil {
			running[i], errs[i] = poll(limited, target.Queue)
		}
	}
	return s.db.write(ctx, "recording releases", func(t *tx) error {
		p, err := findPlan(t, was.ID)
		if err != nil || !p.AwaitsRelease {
			return err
		}
		before := t.EncodeRecord(p)
		for i, target := range was.Targets {
			p.Releases[i].observe(running[i], errs[i], target.FailedIn)
		}
		if p.Stage == Paused {
			p.retries().startIfReleased(t)
		}
		if t.EncodeRecord(p) != before {
			p.save(t)
		}
		return nil
	})
}
