package condition

// A refused tenant looks like a refusing service until the messages behind it have been tried. So refusals never slow the
// flow. Each refused message leaves it instead, and gets a turn: a second in which few others come back.

import (
	"maps"
	"slices"
	"time"
)

const (
	// Each second has minTurns, or turnsPerSuccess for each success of a recent second.
	minTurns        = 10
	turnsPerSuccess = 1.2

	// Turns get at most maxTurnShare of the calls that the consumer can make. The rest is for new messages.
	maxTurnShare = 0.75

	// While nothing succeeds, turns reach outageHorizon ahead, so that a recovery takes no longer. They reach further if more
	// than maxOutageTurns a second would come back.
	outageHorizon  = time.Minute
	maxOutageTurns = 40
	maxHorizon     = 10 * time.Minute

	// After longOutage, a wait in the delay queues may be longOutageHorizon if that saves copies.
	longOutage        = 2 * time.Minute
	longOutageHorizon = 90 * time.Second

	// maxLongestDelays limits a turn to that many of the longest delay. With only short delays, a hold costs the broker less.
	maxLongestDelays = 20

	// A turn may be up to three times as late if it then needs fewer copies, but only by minSlack or a sixth.
	minSlack = 9 * time.Second
)

// Refusal describes a message that needs a turn.
type Refusal struct {
	Age     time.Duration // since it was first refused
	AtLeast time.Duration // what the service has asked for
	Exact   bool          // it can wait for any time, and needs no delay queue
}

// route is a wait that the delay queues can make.
type route struct {
	wait   time.Duration
	copies int
}

// calendar counts the turns that this consumer has given. Replicas do not share theirs: each follows its own successes.
type calendar struct {
	booked  map[int64]int // by Unix second
	pending int           // the sum of booked
	pruned  int64
	given   int64
	routes  map[bool][]route // by Refusal.Exact; shortest first
}

// NextDelay returns the longest delay that fits into wait, or else the shortest.
func NextDelay(ladder []time.Duration, wait time.Duration) time.Duration {
	best := slices.Min(ladder)
	for _, delay := range ladder {
		if delay <= wait {
			best = max(best, delay)
		}
	}
	return best
}

func (c Config) routes(exact bool) (all []route) {
	for wait := time.Second; wait <= maxHorizon; wait += time.Second {
		r := route{wait, 1}
		if !exact {
			r = route{}
			for r.wait < min(wait, c.longestRoute()+1) {
				r.wait += NextDelay(c.Ladder, wait-r.wait)
				r.copies++
			}
		}
		if len(all) == 0 || r.wait > all[len(all)-1].wait {
			all = append(all, r)
		}
	}
	return all
}

func (c Config) longestRoute() time.Duration { return maxLongestDelays * slices.Max(c.Ladder) }

// Turn books a turn and returns the wait until then. Without one, the refusal costs what a retry or a hold does.
func (m *Machine) Turn(r Refusal, now time.Time) (wait time.Duration, ok bool) {
	if len(m.cfg.Ladder) == 0 || slices.Max(m.cfg.Ladder) < time.Second || m.turnsHaveEnded(r, now) {
		return 0, false
	}
	c := &m.calendar
	c.prune(now)
	wait = m.chooseWait(r, now)
	holdIsCheaper := !r.Exact && wait > m.cfg.longestRoute() && wait <= maxHorizon
	if wait > max(m.cfg.Hold, r.AtLeast) || holdIsCheaper {
		return 0, false
	}
	if wait <= maxHorizon {
		c.booked[now.Add(wait).Unix()]++
		c.pending++
	}
	c.given++
	return wait, true
}

// turnsHaveEnded is true when all holds would have ended, so that a service cannot refuse a message for ever. While other turns
// succeed, the message only waits in a long line.
func (m *Machine) turnsHaveEnded(r Refusal, now time.Time) bool {
	return r.Age >= m.cfg.allHolds() && now.Sub(m.turnSuccesses.last) >= m.cfg.allHolds()
}

func (m *Machine) chooseWait(r Refusal, now time.Time) time.Duration {
	horizon := m.horizon(now)
	if r.AtLeast >= horizon {
		return r.AtLeast
	}
	c := &m.calendar
	if c.routes[r.Exact] == nil {
		c.routes[r.Exact] = m.cfg.routes(r.Exact)
	}
	routes := c.routes[r.Exact]
	patience := m.patience(now)
	earliest := max(r.AtLeast, min(m.backoff(r.Age), horizon/2, patience))
	from := slices.IndexFunc(routes, func(r route) bool { return r.wait >= earliest })
	switch {
	case from < 0:
		return earliest
	case m.failures.failing && !r.Exact: // it takes no calls, so an even spread is worth no copies
		return m.outageWait(routes[from:], horizon, r.Age)
	}
	return c.choose(routes[from:], horizon, patience, m.turnsPerSecond(now), now)
}

// outageWait chooses few, long delays. Their length follows the age, so a recovery takes a share of the outage.
func (m *Machine) outageWait(routes []route, horizon, age time.Duration) time.Duration {
	switch {
	case horizon > outageHorizon, m.failures.timedOut: // a large backlog or slow calls keep the copies few
	case age < longOutage:
		horizon = min(horizon, outageHorizon/2) // after two delays, two replicas that take turns would give it to this one again
	default:
		horizon = min(longOutageHorizon, m.cfg.Hold)
	}
	return cheapest(routes, horizon)
}

// cheapest returns the longest of the waits that need the fewest copies for their length.
func cheapest(routes []route, horizon time.Duration) time.Duration {
	perCopy := func(r route) time.Duration { return r.wait / time.Duration(r.copies) }
	best := routes[0]
	for _, r := range routes {
		if r.wait <= horizon && perCopy(r) >= perCopy(best) {
			best = r
		}
	}
	return best.wait
}

// TurnsGiven counts all turns so far.
func (m *Machine) TurnsGiven() int64 { return m.calendar.given }

// backoff is the least wait of a message. Behind a rate limit it is short: one more refusal says little about the message.
func (m *Machine) backoff(age time.Duration) time.Duration {
	if m.refusals.busySince.IsZero() || m.failures.failing {
		return age
	}
	return max(age/10, age-2*time.Minute)
}

// patience is the longest that a message waits although an earlier second has room. While turns succeed, the service works off
// a backlog, and a message that waits beyond its end would leave the service idle.
func (m *Machine) patience(now time.Time) time.Duration {
	perSecond := m.turnSuccesses.perSecond(now)
	if perSecond == 0 {
		return maxHorizon
	}
	backlog := time.Duration(float64(m.calendar.pending) / perSecond * float64(time.Second))
	return backlog / 2 // it may be refused once more
}

func (m *Machine) horizon(now time.Time) time.Duration {
	horizon := maxHorizon
	if last := m.successes.last; !last.After(m.refusals.busySince) || now.Sub(last) > outageHorizon || m.failures.failing {
		horizon = max(outageHorizon, time.Duration(float64(m.calendar.pending)/m.affordable(maxOutageTurns))*time.Second)
	}
	return min(horizon, maxHorizon, m.cfg.Hold)
}

func (m *Machine) turnsPerSecond(now time.Time) float64 {
	return m.affordable(max(minTurns, turnsPerSuccess*m.successes.perSecond(now)))
}

// affordable lowers a number of turns a second to their share of the handlers' time, and of the rate.
func (m *Machine) affordable(turns float64) float64 {
	if m.rate > 0 {
		turns = min(turns, maxTurnShare*m.rate)
	}
	if m.refusals.took > 0 {
		turns = min(turns, maxTurnShare*float64(m.cfg.Handlers)/m.refusals.took.Seconds())
	}
	return turns
}

// choose returns the first wait whose second has room, or a cheaper one soon after it. If all are full, it takes the emptiest.
func (c *calendar) choose(routes []route, horizon, patience time.Duration, room float64, now time.Time) time.Duration {
	load := func(r route) float64 { return float64(c.booked[now.Add(r.wait).Unix()]) }
	best := routes[0]
	for _, r := range routes[1:] {
		hasRoom := load(best) < room
		if hasRoom {
			slack := min(2*best.wait, max(minSlack, best.wait/6))
			horizon = min(horizon, best.wait+slack, max(best.wait, patience))
		}
		if r.wait > horizon {
			break
		}
		if hasRoom && load(r) < room && r.copies < best.copies || !hasRoom && load(r) < load(best) {
			best = r
		}
	}
	return best.wait
}

func (c *calendar) prune(now time.Time) {
	if c.pruned == now.Unix() {
		return
	}
	c.pruned = now.Unix()
	maps.DeleteFunc(c.booked, func(second int64, _ int) bool { return second <= c.pruned })
	c.pending = 0
	for _, turns := range c.booked {
		c.pending += turns
	}
}
