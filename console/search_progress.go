package console

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/failures"
)

// A search of a large store can take long. While the browser waits for such a page, its script asks [showSearch] how
// far the search is, and can end it with [stopSearch]. Only the process that runs a search knows of it.

var errSearchStopped = httpErrorf(http.StatusConflict, "you have stopped this search")

// searchKey names a search by its user and its filter. So links and forms need no id for it, and a user finds only
// their own searches.
type searchKey struct {
	user   userKey
	filter failures.Filter
}

type runningSearch struct {
	percent atomic.Int64
	stop    context.CancelCauseFunc
}

// runningSearches are the requests with a filter that this server is answering.
type runningSearches struct{ keyBySearch sync.Map } // *runningSearch to searchKey

func (all *runningSearches) find(key searchKey) (found []*runningSearch) {
	for s, itsKey := range all.keyBySearch.Range {
		if itsKey == key {
			found = append(found, s.(*runningSearch))
		}
	}
	return found
}

func searchKeyOf(rc *requestContext) searchKey { return searchKey{rc.user.key(), rc.params.filter()} }

// stoppable lets users follow and stop the search of a route.
func (r route) stoppable() route {
	run := r.run
	r.run = func(rc *requestContext) (result any, err error) {
		err = trackSearch(rc, func() error {
			result, err = run(rc)
			return err
		})
		// A download searches while it is written, which is after the handler has returned.
		if write, isDownload := result.(rawResponse); isDownload {
			result = rawResponse(func() error { return trackSearch(rc, write) })
		}
		return result, err
	}
	return r
}

// trackSearch runs search with an rc.ctx that records its progress, and that [stopSearch] can cancel.
func trackSearch(rc *requestContext, search func() error) error {
	if rc.params.filter() == "" {
		return search()
	}
	outer := rc.ctx
	ctx, stop := context.WithCancelCause(outer)
	s := &runningSearch{stop: stop}
	rc.ctx = failures.WithProgress(ctx, func(percent int) { s.percent.Store(int64(percent)) })
	rc.searches.keyBySearch.Store(s, searchKeyOf(rc))
	defer func() {
		rc.searches.keyBySearch.Delete(s)
		rc.ctx = outer
		stop(nil)
	}()
	err := search()
	if err != nil && errors.Is(context.Cause(ctx), errSearchStopped) {
		return errSearchStopped
	}
	return err
}

type searchProgress struct {
	Running bool  `json:"running"`
	Percent int64 `json:"percent"` // 0 while it is not known
}

func showSearch(rc *requestContext) (p searchProgress, err error) {
	for _, s := range rc.searches.find(searchKeyOf(rc)) {
		p = searchProgress{Running: true, Percent: max(p.Percent, s.percent.Load())}
	}
	return p, nil
}

func stopSearch(rc *requestContext) (searchProgress, error) {
	for _, s := range rc.searches.find(searchKeyOf(rc)) {
		s.stop(errSearchStopped)
	}
	return searchProgress{}, nil
}
