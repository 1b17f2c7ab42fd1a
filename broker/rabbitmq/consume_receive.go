package rabbitmq

import (
	"context"
	"reflect"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// Receive implements [broker.Session]. It reads from the client's own channel
// without a goroutine in between.
func (s *session) Receive(ctx context.Context) (broker.Delivery, error) {
	s.awaitedTag.Store(s.latestTag.Load() + 1)
	for {
		if err := s.Err(); err != nil {
			return nil, err
		}
		feed, paused, changed := s.feed()
		if feed == nil && paused {
			s.awaitedTag.Store(0) // the caller may work through its buffer before it asks again
			return nil, broker.ErrPaused
		}
		if ctx.Err() == nil {
			select { // under load a delivery is waiting, and this locks one channel instead of four
			case m, ok := <-feed:
				if ok {
					return s.newDelivery(&m), nil
				}
			default:
			}
		}
		select {
		case m, ok := <-feed:
			if ok {
				return s.newDelivery(&m), nil
			}
			s.removeFeed(feed)
		case <-changed:
		case <-s.ctx.Done():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (s *session) feed() (feed <-chan amqp.Delivery, paused bool, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.feeds) > 0 {
		feed = s.feeds[0]
	}
	return feed, s.paused, s.changed
}

// removeFeed removes an exhausted feed, even the last one. Its end means a pause, or that the session is about to end.
func (s *session) removeFeed(feed <-chan amqp.Delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.feeds) > 0 && s.feeds[0] == feed {
		s.feeds = s.feeds[1:]
	}
}

func (s *session) newDelivery(m *amqp.Delivery) *delivery {
	if last := s.latestTag.Swap(m.DeliveryTag); s.doubtfulUpTo.Load() > 0 {
		s.requeueDropped(last, m.DeliveryTag)
	}
	d := &delivery{session: s, tag: m.DeliveryTag}
	d.read(m, s.sub.Queue)
	d.readCapture(s.sub.Queue)
	d.verifyCapture(s.names, s.sub.Queue)
	d.restoreDeathRecord()
	if (m.Redelivered || d.capture != nil) && s.clockSync.n.Load() > 0 {
		// What becomes of a suspect depends on whether the broker blocks publishers. The clock's message shows that.
		<-s.clockSync.wait()
	}
	return d
}

// wakeReceivers wakes the callers waiting in Receive. It is called with mu held.
func (s *session) wakeReceivers() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// ArrivedBodies implements [prefetch.ArrivalCounter].
func (s *session) ArrivedBodies() (count, bytes int64) {
	arrived := s.conn.largeBodies.Take(s.channelNumber)
	return arrived.Count, arrived.Bytes
}

// channelNumber reads a field that the client does not export. It is 0, on which no message arrives, if that has gone.
func channelNumber(ch *amqp.Channel) uint16 {
	id := reflect.ValueOf(ch).Elem().FieldByName("id")
	if !id.CanUint() {
		return 0
	}
	return uint16(id.Uint())
}
