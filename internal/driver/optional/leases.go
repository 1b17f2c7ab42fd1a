package optional

import "time"

// KeepableDelivery is a delivery whose lease the driver renews, so that it can wait in the consumer for its next call.
type KeepableDelivery interface {
	// KeepableFor is how much longer the lease can be renewed.
	KeepableFor() time.Duration

	// Keep takes the delivery out of the prefetch, with the later messages of its ordering key, so that other keys go on.
	Keep()

	// Behind returns how many messages the driver holds back until this one is settled.
	Behind() int
}

// Keeper is a session whose deliveries are [KeepableDelivery]. Only so many of them can leave the prefetch.
type Keeper interface {
	// KeptFillPrefetch reports whether no message can come, because of kept deliveries and those behind them.
	KeptFillPrefetch() bool
}

// HeldInPlace is a session whose held messages can wait ahead of the rest of their keys. It delivers those with
// Settlement.MayRunEarly before their time on request, with Facts.IsEarly. If one is then held again without a further
// lap, its old hold goes on.
type HeldInPlace interface {
	// EachHeld calls visit for each of them, under the session's lock. If that returns true, which it may only for one
	// with MayRunEarly, the message runs as soon as it can.
	EachHeld(visit func(Held) (runEarly bool))
}

// Held is a message that is held in its place.
type Held struct {
	Since    time.Time // when its first hold began, or its last one if another consumer had it before
	LastCall time.Time // when that ended

	MayRunEarly bool // it waits, and its handler has not asked for that time
	IsChosen    bool // it may run early, and has yet to
	IsOutage    bool // under a strict order, its handler has reported that a dependency is down
}
