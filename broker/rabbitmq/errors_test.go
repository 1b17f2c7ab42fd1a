package rabbitmq

import (
	"errors"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

func brokerError(code int, reason string) error {
	return &amqp.Error{Code: code, Reason: reason, Server: true}
}

func TestClassifyRefusal(t *testing.T) {
	t.Parallel()
	needs := []grant{{Right: "configure", Kind: "queue", Name: "q.parked"}, {Right: "write", Kind: "exchange", Name: "ns.return"}, {Right: "read", Kind: "queue", Name: "q.parked"}}
	for name, c := range map[string]struct {
		err   error
		class error
		texts []string
	}{
		"missing": {brokerError(404, "NOT_FOUND - no queue 'q'"), broker.ErrMissing, []string{"does not exist: declare it"}},
		"crashed": {
			brokerError(404, "NOT_FOUND - queue 'q' in vhost '/' has crashed and failed to restart"), broker.ErrUnreachable, []string{"exists and is down"},
		},
		"on a node that is down": {
			brokerError(404, "NOT_FOUND - home node 'a@b' of durable queue 'q' in vhost '/' is down or inaccessible"), broker.ErrUnreachable, nil,
		},
		"missing, with an odd name": {brokerError(404, "NOT_FOUND - no queue 'due to timeout' in vhost '/'"), broker.ErrMissing, nil},
		"refused, RabbitMQ 4": {
			brokerError(403, "ACCESS_REFUSED - configure access to queue 'q.parked' in vhost 'v' refused for user 'svc'"), broker.ErrPermission,
			[]string{`user "svc" needs configure on queue "q.parked" in virtual host "v"`},
		},
		"refused, RabbitMQ 3": {
			brokerError(403, "ACCESS_REFUSED - access to queue 'q.parked' in vhost '/' refused for user 'svc'"), broker.ErrPermission,
			[]string{`needs configure on queue "q.parked" and read on queue "q.parked"`},
		},
		"refused in the default namespace": {
			brokerError(403, "ACCESS_REFUSED - configure access to queue 'holdfast.replay.q' in vhost 'v' refused for user 'svc'"), broker.ErrPermission,
			[]string{"--namespace PREFIX.holdfast", "management page", "rabbitmqctl set_permissions"},
		},
		"no new quorum queue": {brokerError(541, clusterNotFormed), broker.ErrUnreachable, []string{"rabbit_fifo_dlx_sup", "restart that node"}},
		"reserved":            {brokerError(403, "ACCESS_REFUSED - queue name 'amq.x' contains reserved prefix 'amq.*'"), broker.ErrPermission, []string{"reserved prefix"}},
		"mismatch": {
			brokerError(406, "PRECONDITION_FAILED - inequivalent arg 'x-message-ttl' for queue 'ns.retry.1' in vhost '/': received '1' but current is '2'"),
			broker.ErrMismatch,
			[]string{"x-message-ttl", "asks for '1'", "has '2'", "delete or rename it", "never changes it"},
		},
		"a mismatch in other words": {brokerError(406, "PRECONDITION_FAILED - odd"), broker.ErrMismatch, []string{"odd", "delete or rename it"}},
		"one queue too many": {
			brokerError(406, "PRECONDITION_FAILED - cannot declare queue 'ns.retry.1.q': queue limit in vhost 'v' (5) is reached"), broker.ErrPermission,
			[]string{"raise that limit", "(5)", "--shared", "--backoff", "--exhausted hold"},
		},
		"exclusive":     {brokerError(405, "RESOURCE_LOCKED - cannot obtain exclusive access"), broker.ErrPermission, []string{"exclusive"}},
		"anything else": {brokerError(541, "INTERNAL_ERROR"), broker.ErrUnreachable, []string{"INTERNAL_ERROR"}},
	} {
		err := classifyRefusal(`queue "q"`, needs, c.err)
		if !errors.Is(err, c.class) || !strings.HasPrefix(err.Error(), `rabbitmq: queue "q"`) {
			t.Errorf("%s: %v", name, err)
		}
		for _, text := range c.texts {
			if !strings.Contains(err.Error(), text) {
				t.Errorf("%s: %q does not say %q", name, err, text)
			}
		}
	}
}

func TestDialError(t *testing.T) {
	t.Parallel()
	at := endpoint{host: "rabbit", port: "5672", user: "svc", password: "hunter2", vhost: "orders"}
	for name, c := range map[string]struct {
		err   error
		class error
	}{
		"refused login":          {brokerError(403, "ACCESS_REFUSED - Login was refused"), broker.ErrCredentials},
		"lost in the handshake":  {amqp.ErrCredentials, broker.ErrUnreachable},
		"lost at the vhost":      {amqp.ErrVhost, broker.ErrUnreachable},
		"no such virtual host":   {brokerError(530, "NOT_ALLOWED - vhost orders not found"), broker.ErrMissing},
		"not let in":             {brokerError(530, "NOT_ALLOWED - access to vhost 'orders' refused for user 'svc'"), broker.ErrPermission},
		"too many connections":   {brokerError(530, "NOT_ALLOWED - access to vhost 'orders' refused for user 'svc': connection limit (1) is reached"), broker.ErrUnreachable},
		"going down":             {brokerError(320, "CONNECTION_FORCED - broker forced connection closure"), broker.ErrUnreachable},
		"nobody answers":         {errors.New("dial tcp: connection refused"), broker.ErrUnreachable},
		"the client's own guess": {&amqp.Error{Code: 403, Reason: "no"}, broker.ErrUnreachable},
	} {
		if err := dialError(at, c.err); !errors.Is(err, c.class) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestChannelErrors(t *testing.T) {
	t.Parallel()
	for code, want := range map[int]bool{
		amqp.NotFound: true, amqp.PreconditionFailed: true, amqp.AccessRefused: true,
		amqp.ConnectionForced: false, amqp.FrameError: false, amqp.InternalError: false, amqp.NotAllowed: false,
	} {
		if got := isChannelError(code); got != want {
			t.Errorf("%d: %v, want %v", code, got, want)
		}
	}
}

// A queue that is down must not be taken for a message that nobody can read: a note would be parked in its place, and the
// first message removed.
func TestAQueueThatIsDownIsNoUnreadableMessage(t *testing.T) {
	for reason, down := range map[string]bool{
		"INTERNAL_ERROR": false,
		"INTERNAL_ERROR - failed consuming from quorum queue 'orders' in vhost '/': noproc":      true,
		"INTERNAL_ERROR - Cannot get a message from queue 'queue 'orders' in vhost '/'': noproc": true,
	} {
		err := lostError(endpoint{}, &amqp.Error{Code: amqp.InternalError, Reason: reason, Server: true})
		if errors.Is(err, errBrokerInternal) == down || isNoAnswer(err) != down || !errors.Is(err, broker.ErrUnreachable) {
			t.Errorf("%s: blames a message: %t, blames the queue: %t", reason, errors.Is(err, errBrokerInternal), isNoAnswer(err))
		}
	}
}

const clusterNotFormed = "INTERNAL_ERROR - Cannot declare quorum queue 'holdfast.retry.1000.q' in vhost '/' on node 'rabbit@a': cluster_not_formed"

func TestADeadSupervisorIsNamedWithItsRemedy(t *testing.T) {
	err := lostError(endpoint{}, &amqp.Error{Code: amqp.InternalError, Reason: clusterNotFormed, Server: true})
	for _, text := range []string{"rabbit_fifo_dlx_sup", "reached_max_restart_intensity", "restart that node", "issues/16652"} {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("%q does not say %q", err, text)
		}
	}
}

func TestNoNamespaceIsAdvisedWhereItWouldNotHelp(t *testing.T) {
	for _, name := range []string{"orders", "orders.parked", "holdfast.orders.hold", "billing.holdfast.return"} {
		err := permissionError("it", "access to queue '"+name+"' in vhost '/' refused for user 'svc'", nil)
		if strings.Contains(err.Error(), "--namespace") {
			t.Error(err)
		}
	}
}
