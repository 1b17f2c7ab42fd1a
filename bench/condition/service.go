package main

import (
	"io"
	"net/http"
	"strconv"
	"sync"
)

const (
	keys       = 50 // a message's key is its number modulo this
	healthPath = "/health"
)

type answer struct {
	status  int
	verdict string
}

var (
	success     = answer{status: http.StatusOK}
	tooMany     = answer{status: http.StatusTooManyRequests}
	serviceDown = answer{status: http.StatusServiceUnavailable}
	hang        = answer{}
)

// rule answers a pod's call for a message. The service's lock is held.
type rule func(pod, id int) answer

// service stands for all pods, and keeps their common table.
type service struct {
	mu            sync.Mutex
	rule          rule // nil while it is well
	done, refused map[int]bool
	working       map[int]bool // by pod
	newest        [keys]int
	sums          counts
}

type counts struct {
	done, late, workingPods       int
	refusedCalls, refusedMessages int
	recovered                     int // done after a refusal
}

func newService() *service {
	return &service{done: map[int]bool{}, refused: map[int]bool{}, working: map[int]bool{}}
}

func (s *service) setRule(r rule) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rule = r
}

func (s *service) counts() counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.sums
	c.done = len(s.done)
	c.refusedMessages = len(s.refused)
	c.workingPods = len(s.working)
	return c
}

// call handles a message, whose body is its number. Any other body is a health check.
func (s *service) call(pod int, body []byte) answer {
	s.mu.Lock()
	defer s.mu.Unlock()
	id, err := strconv.Atoi(string(body))
	a := success
	if s.rule != nil {
		a = s.rule(pod, id)
	}
	switch {
	case err != nil, s.done[id]:
	case a == success:
		s.working[pod] = true
		s.apply(id)
	default:
		s.refused[id] = true
		s.sums.refusedCalls++
	}
	return a
}

func (s *service) apply(id int) {
	s.done[id] = true
	if s.refused[id] {
		s.sums.recovered++
	}
	if id < s.newest[id%keys] {
		s.sums.late++
	}
	s.newest[id%keys] = max(id, s.newest[id%keys])
}

func (s *service) handler(pod int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.Method == http.MethodOptions { // a framework answers that itself
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		a := s.call(pod, body)
		if a == hang {
			<-r.Context().Done()
			return
		}
		if a.verdict != "" {
			w.Header().Set("Holdfast-Verdict", a.verdict)
		}
		w.WriteHeader(a.status)
	}
}
