package brokertest

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/broker"
)

// This file has the requirements of cases, and the reasons for not running them. [broker.Capabilities] explains each
// capability, and [Env] each field that a requirement names.

// capability is something that a broker declares.
type capability struct {
	name string
	of   func(broker.Capabilities) bool
}

var (
	delays      = capability{name: "Delay", of: func(c broker.Capabilities) bool { return c.Delay }}
	holds       = capability{name: "Hold", of: func(c broker.Capabilities) bool { return c.Hold }}
	replies     = capability{name: "Replies", of: func(c broker.Capabilities) bool { return c.Replies }}
	stamps      = capability{name: "Stamp", of: func(c broker.Capabilities) bool { return c.Stamp }}
	freeRelease = capability{name: "FreeRelease", of: func(c broker.Capabilities) bool { return c.FreeRelease }}
	counts      = capability{name: "Counts", of: func(c broker.Capabilities) bool { return c.Counts }}
	attempts    = capability{name: "Attempts", of: func(c broker.Capabilities) bool { return c.Attempts }}
	uncounted   = capability{name: "Unenforceable", of: func(c broker.Capabilities) bool { return c.Unenforceable != "" }} // attempts cannot be limited
	headerLimit = capability{name: "MaxHeaders", of: func(c broker.Capabilities) bool { return c.MaxHeaders > 0 }}
)

// all makes a list for testCase.needs or testCase.lacks.
func all(c ...capability) []capability { return c }

// requirement is something that a case needs from Env, apart from capabilities. Its cause is Undeclared if the broker
// or the driver lacks a feature, and NotGiven if the author of the Env has left something out.
type requirement struct {
	name  string // its key in Env.Without, usually the name of a field of Env
	met   func(*Env) bool
	cause Cause  // reported if it is not met
	why   string // reported too, unless Env.Without has a text
}

// optional returns the requirement that the author has set an optional field of Env.
func optional(name string, given func(*Env) bool) requirement {
	return requirement{name: name, met: given, cause: NotGiven, why: "Env." + name + " is not given"}
}

var (
	canRestart      = optional("Restart", func(e *Env) bool { return e.Restart != nil })
	canBlock        = optional("Block", func(e *Env) bool { return e.Block != nil })
	canPublishVia   = optional("PublishVia", func(e *Env) bool { return e.PublishVia != nil })
	hasTransient    = optional("NewTransientQueue", func(e *Env) bool { return e.NewTransientQueue != nil })
	hasLimited      = optional("NewLimitedQueue", func(e *Env) bool { return e.NewLimitedQueue != nil })
	canFreeze       = optional("Freeze", func(e *Env) bool { return e.Freeze != nil })
	hasSingleActive = requirement{
		name: "NewSingleActiveQueue", met: func(e *Env) bool { return e.NewSingleActiveQueue != nil },
		cause: Undeclared, why: "no source serves one consumer at a time",
	}
	hasConsumerTimeout = requirement{
		name: "NewImpatientQueue", met: func(e *Env) bool { return e.NewImpatientQueue != nil },
		cause: Undeclared, why: "the broker leaves a delivery with a consumer that lives",
	}
	hasKeys = requirement{
		name: "PublishKeyed", met: func(e *Env) bool { return e.PublishKeyed != nil },
		cause: Undeclared, why: "messages have no ordering keys",
	}
	fullHeaders = requirement{
		name: "LargestHeaders", met: func(e *Env) bool { return len(e.LargestHeaders) > 0 },
		cause: NotGiven, why: "Env.LargestHeaders is not given",
	}
	hasPrivateReturnRoute = requirement{
		name: "OpenWay", met: func(e *Env) bool { return !e.OpenWay },
		cause: Undeclared, why: "copies return by a way that producers can use",
	}
	canBrowseHolds = requirement{
		name: "BlindHold", met: func(e *Env) bool { return !e.BlindHold },
		cause: Undeclared, why: "what is held cannot be looked at",
	}
	deliversFairly = requirement{
		name: "Starves", met: func(e *Env) bool { return !e.Starves },
		cause: Undeclared, why: "the broker itself passes over old messages while new ones arrive",
	}
	emptyBodies = requirement{
		name: "NoEmptyBody", met: func(e *Env) bool { return !e.NoEmptyBody },
		cause: Undeclared, why: "a message has a body",
	}
	replaysToOrigin = requirement{
		name: "PublishVia", met: func(e *Env) bool { return hasOwnSifter.met(e) && canPublishVia.met(e) },
		cause: Undeclared, why: "the broker knows only queues",
	}
	hasOwnSifter = requirement{
		name: "Sifter", met: func(e *Env) bool { return e.Sifter == nil },
		cause: NotGiven, why: "Env.Sifter stands in for the driver's own",
	}
	hasOutlets = requirement{
		name: "PublishVia", met: (*Env).hasOutlets,
		cause: Undeclared, why: "the broker opens no outlets",
	}
	routesByKey = requirement{
		name: "AnyKey", met: func(e *Env) bool { return !e.AnyKey },
		cause: Undeclared, why: "a topic takes messages with any key",
	}
	canBlockOutlets = requirement{
		name: "Block", met: func(e *Env) bool { return e.hasOutlets() && canBlock.met(e) },
		cause: NotGiven, why: "Env.Block is not given, or the broker opens no outlets",
	}
	drains = requirement{
		name: "Drainer", met: func(e *Env) bool { return e.drains },
		cause: Undeclared, why: "the driver drains no queues",
	}
	drainsDead = requirement{
		name: "DeadLetter", met: func(e *Env) bool { return e.drains && e.DeadLetter != nil },
		cause: Undeclared, why: "the broker has no dead letters to drain",
	}
	collects = requirement{
		name: "Collector", met: func(e *Env) bool { return e.drains && e.collects },
		cause: Undeclared, why: "the broker keeps no receipts",
	}
	typedHeaders = requirement{
		name: "Headers", met: (*Env).hasTypedHeaders,
		cause: Undeclared, why: "headers carry text only",
	}
)

// skipReason says why a case cannot run on this broker. An empty cause means that it can.
func (c *testCase) skipReason(e *Env) (cause Cause, why string) {
	for _, need := range c.needs {
		if !need.of(e.Capabilities) {
			return Undeclared, need.name + " is not declared"
		}
	}
	for _, lack := range c.lacks {
		if lack.of(e.Capabilities) {
			return Declared, lack.name + " is declared"
		}
	}
	for _, r := range []requirement{c.requires, c.also} {
		if r.met != nil && !r.met(e) {
			return r.cause, cmp.Or(e.Without[r.name], r.why)
		}
	}
	return "", ""
}
