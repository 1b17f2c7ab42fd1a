package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"
)

// A result is one run of one library under one fault, and one line of the results file.
type result struct {
	Fault   string `json:"fault"`
	Library string `json:"library"`
	Run     int    `json:"run"`
	score
	Person string `json:"person,omitempty"` // what a person had to do
	Exits  int    `json:"exits"`

	Version  string    `json:"version"`
	Commit   string    `json:"commit,omitempty"` // of the tree; the oldest results have none
	Broker   string    `json:"broker"`
	Messages int       `json:"messages"`
	Seed     uint64    `json:"seed"`
	Beside   int       `json:"beside"` // how many other libraries ran at the same time
	Load     float64   `json:"load_per_core"`
	Time     time.Time `json:"time"`
}

func loadPerCore() (average float64) {
	if text, err := os.ReadFile("/proc/loadavg"); err == nil {
		_, _ = fmt.Sscan(string(text), &average)
	}
	return average / float64(runtime.NumCPU())
}

// A resultsFile has one JSON line for each result.
type resultsFile struct {
	mu      sync.Mutex
	file    *os.File
	results []result
}

// openResultsFile reads the results so far. It cuts off a last line that an interruption has left unfinished.
func openResultsFile(path string) (*resultsFile, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	j := &resultsFile{file: file}
	if err := j.read(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), file.Close())
	}
	return j, nil
}

func (j *resultsFile) read() error {
	text, err := io.ReadAll(j.file)
	if err != nil {
		return err
	}
	whole := text[:bytes.LastIndexByte(text, '\n')+1]
	for line := range bytes.Lines(whole) {
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return fmt.Errorf("line %d: %w", len(j.results)+1, err)
		}
		j.results = append(j.results, r)
	}
	return j.file.Truncate(int64(len(whole)))
}

func (j *resultsFile) add(r result) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.results = append(j.results, r)
	return errors.Join(json.NewEncoder(j.file).Encode(r), j.file.Sync())
}

// currentResults keeps the results that were measured with these versions and this many messages. Of a run that was repeated, it
// keeps the last.
func currentResults(results []result, libraries []library, messages int) (kept []result) {
	for _, r := range results {
		if r.Messages == messagesOf(r.Fault, messages) && slices.ContainsFunc(libraries, func(l library) bool { return l.name == r.Library && l.version == r.Version }) {
			kept = append(slices.DeleteFunc(kept, func(old result) bool { return old.is(r.Run, r.Fault, r.Library) }), r)
		}
	}
	return kept
}

// latestResults keeps, for each library and fault, the runs of the version that was measured last. The tree may be newer.
func latestResults(results []result, messages int) (kept []result) {
	for _, r := range results {
		if r.Messages != messagesOf(r.Fault, messages) {
			continue
		}
		kept = slices.DeleteFunc(kept, func(old result) bool {
			return old.Fault == r.Fault && old.Library == r.Library && (old.Run == r.Run || old.Version != r.Version)
		})
		kept = append(kept, r)
	}
	return kept
}

func (r result) is(run int, fault, library string) bool {
	return r.Run == run && r.Fault == fault && r.Library == library
}

// A plannedTrial has not been run yet.
type plannedTrial struct {
	number    int // of the run
	fault     fault
	libraries []library
}

// planTrials draws the order of the trials, and who runs beside whom. It leaves out what is done, and that changes nothing else.
// If one library lacks a result, its whole trial is repeated: alone, it would have more of the machine than the others had.
// Each run is complete before the next begins, so that a measurement that is cut short still has every cell.
func planTrials(o options, faults []fault, libraries []library, done []result) []plannedTrial {
	random := rand.New(rand.NewPCG(o.seed, 0))
	var all []plannedTrial
	for number := 1; number <= o.runs; number++ {
		var trials []plannedTrial
		for _, f := range faults {
			drawn, size := f.among(libraries), o.together
			random.Shuffle(len(drawn), func(i, j int) { drawn[i], drawn[j] = drawn[j], drawn[i] })
			if f.restarts {
				size = o.restarting
			}
			for group := range slices.Chunk(drawn, size) {
				trials = append(trials, plannedTrial{number, f, group})
			}
		}
		random.Shuffle(len(trials), func(i, j int) { trials[i], trials[j] = trials[j], trials[i] })
		all = append(all, trials...)
	}
	return slices.DeleteFunc(all, func(t plannedTrial) bool { return t.isIn(done) })
}

func (t plannedTrial) isIn(done []result) bool {
	return !slices.ContainsFunc(t.libraries, func(l library) bool {
		return !slices.ContainsFunc(done, func(r result) bool { return r.is(t.number, t.fault.name, l.name) })
	})
}
