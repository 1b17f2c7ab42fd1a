package broker

import "context"

// Outlets is a driver that can open asynchronous publishers, called outlets, for one destination each. They are for
// callers that publish many messages without waiting for each one. For a broker without Outlets, use [Publisher].
type Outlets interface {
	// OpenOutlet opens an outlet to an exchange, a topic or a stream. Without
	// publishing, it checks that the destination exists and that this user may write to
	// it. If not, it returns [ErrMissing] or [ErrPermission]. An empty destination is
	// the broker's default one, if there is one.
	//
	// It tries once. To try again, the caller waits and calls it again. notify gets
	// [NoticeBlocked] and [NoticeUnblocked] from the driver's goroutines. It must not
	// block, and may be nil.
	OpenOutlet(ctx context.Context, destination string, notify func(Notice)) (Outlet, error)
}

// LoginChecker is a login check: a driver that can check whether the broker accepts our login, before
// there is anything to publish.
type LoginChecker interface {
	// Login connects, unless there is a connection already. It declares and reads
	// nothing. An error is of class [ErrCredentials], [ErrPermission], [ErrMissing] (a
	// virtual host) or [ErrUnreachable].
	Login(ctx context.Context) error
}

// Outlet is an asynchronous publisher for one destination. A problem with that destination
// ends this outlet and no other. All methods may be called concurrently.
type Outlet interface {
	// Publish hands m over and returns at once. Do not change m before done is called.
	// Messages reach the broker in the order of the calls. The caller limits how many
	// are in flight.
	//
	// done is called exactly once, from a goroutine of the driver or of the caller, and
	// must not block. Its error is nil if the message was confirmed and routed.
	// Otherwise it is
	//
	//   - [ErrUnrouted], [ErrRefused] or [ErrConfig]: the message is not stored, and
	//     the outlet goes on. ErrConfig means that this broker cannot carry the
	//     message as it is.
	//   - [ErrPartly]: as ErrRefused, but some queues may have the message.
	//   - [ErrMissing] or [ErrPermission]: the message is not stored, and the outlet
	//     is over, unless only this key is forbidden.
	//   - [ErrClosed]: the broker certainly did not take the message.
	//   - [ErrUnknown]: nobody knows whether the message is stored.
	Publish(key string, m *Message, done func(error))

	// Done is closed when the outlet has ended and every done was called.
	Done() <-chan struct{}

	// Err returns nil until Done is closed, and then the reason. After Close, that is
	// [ErrClosed].
	Err() error

	// Close waits for the messages in flight until ctx ends, then ends the outlet. The
	// outcome of messages without a confirm is unknown. A second call returns nil.
	Close(ctx context.Context) error
}
