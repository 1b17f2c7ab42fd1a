package gcppubsub

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	vkit "cloud.google.com/go/pubsub/v2/apiv1"
	"github.com/googleapis/gax-go/v2"
	"google.golang.org/api/option"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/subscribers"
)

// pingInterval is the interval of gRPC's keepalive pings: the shortest that servers allow by default.
const pingInterval = 5 * time.Minute

// conn is one gRPC connection, with what the driver has learned over it. gRPC reconnects transparently when the service
// recycles the connection. If that fails, the conn ends. So do its sessions, each of which attaches a consumer to a
// subscription, and the consumers open new ones.
type conn struct {
	// Despite their names, Google's low-level clients also pull and acknowledge (subs), and publish (topics).
	subs        *vkit.SubscriptionAdminClient
	topics      *vkit.TopicAdminClient
	callTimeout time.Duration
	dead        chan struct{}      // closed when the connection has ended
	quit        context.CancelFunc // ends the clients' context

	// pingsFindMissing is whether a cheap request with a made-up ack id reveals that a subscription is missing
	// ([conn.pingsWork]), and emulator whether the server is one ([conn.isEmulator]). Each is nil until it is known.
	pingsFindMissing atomic.Pointer[bool]
	emulator         atomic.Pointer[bool]

	destinations destinationCache  // through which topic a publisher reaches each subscription
	topicCheck   subscribers.Cache // whether new messages for a topic may go

	// counts has a *pulledCount for each subscription whose messages are being counted by pulling them. Callers who ask
	// meanwhile share that result.
	counts sync.Map

	mu          sync.Mutex
	err         error                // once dead is closed
	subscribers map[string]time.Time // by topic: when it was last seen to have a subscription
}

// noRetry switches off the client's own retries, so that Holdfast decides whether to try again.
var noRetry = gax.WithRetry(func() gax.Retryer { return nil })

func dial(conf Config) (*conn, error) {
	// Not the caller's context: the client lives for longer than the call.
	ctx, quit := context.WithCancel(context.Background())
	c := &conn{callTimeout: conf.CallTimeout, dead: make(chan struct{}), quit: quit, subscribers: map[string]time.Time{}}
	if conf.Emulator == "" { // otherwise isEmulator asks the server, which may be a proxy in front of Pub/Sub
		c.emulator.Store(new(false))
	}
	var err error
	if c.subs, err = vkit.NewSubscriptionAdminClient(ctx, options(conf)...); err != nil {
		quit()
		// Leave the path out of the error: it may be the secret key itself, given by mistake.
		if file, ok := errors.AsType[*fs.PathError](err); ok {
			err = fmt.Errorf("the key file cannot be read (GOOGLE_APPLICATION_CREDENTIALS takes a path, not the key): %w", file.Err)
		}
		return nil, fmt.Errorf("gcppubsub: connect: %w: %w; give application default credentials or Config.Options", broker.ErrCredentials, err)
	}
	if c.topics, err = vkit.NewTopicAdminClient(ctx, option.WithGRPCConn(c.grpcConn())); err != nil {
		c.close()
		return nil, fmt.Errorf("gcppubsub: connect: %w: %w", broker.ErrConfig, err)
	}
	go c.watch(ctx)
	return c, nil
}

func options(conf Config) []option.ClientOption {
	all := []option.ClientOption{
		option.WithUserAgent(conf.Name),
		option.WithGRPCDialOption(grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingInterval})),
		option.WithGRPCDialOption(grpc.WithStatsHandler(responseDetector{})), // tells a pull that its answer has begun
		option.WithGRPCDialOption(grpc.WithChainUnaryInterceptor(cancellable)),
	}
	switch {
	case conf.Emulator != "":
		all = append(all, option.WithEndpoint(conf.Emulator), option.WithoutAuthentication(),
			option.WithGRPCDialOption(grpc.WithTransportCredentials(insecure.NewCredentials())))
	case conf.Endpoint != "":
		all = append(all, option.WithEndpoint(conf.Endpoint))
	}
	// The pool's size comes last, so that it overrides the user's: [conn.watch] watches a single connection.
	return append(append(all, conf.Options...), option.WithGRPCConnectionPool(1))
}

// cancellable makes a call that its caller cancelled fail with the context's error. gRPC would return the status
// Canceled, as it does for a connection that closes, and the driver would take that for an outage.
func cancellable(ctx context.Context, method string, request, reply any, c *grpc.ClientConn, call grpc.UnaryInvoker, options ...grpc.CallOption) error {
	err := call(ctx, method, request, reply, c, options...)
	if statusCode(err) == codes.Canceled && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// grpcConn returns the only connection in the client's pool.
func (c *conn) grpcConn() *grpc.ClientConn {
	return c.subs.Connection() //nolint:staticcheck // deprecated for pools of several, and a pool of one has no other way to be watched
}

// watch gives the connection up once gRPC fails to reconnect.
func (c *conn) watch(ctx context.Context) {
	grpcConn := c.grpcConn()
	for state := grpcConn.GetState(); ; state = grpcConn.GetState() {
		if state == connectivity.TransientFailure || state == connectivity.Shutdown {
			c.end(fmt.Errorf("gcppubsub: %w: the connection was lost", broker.ErrUnreachable))
			c.close()
			return
		}
		if state == connectivity.Idle {
			grpcConn.Connect() // otherwise a dead connection would go unnoticed until the next call
		}
		if !grpcConn.WaitForStateChange(ctx, state) {
			return
		}
	}
}

// end marks the connection as dead, and records the first reason.
func (c *conn) end(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = err
		close(c.dead)
	}
}

func (c *conn) close() {
	c.end(broker.ErrClosed)
	c.quit()
	_ = c.subs.Close() // the other client has the same connection
}

// closeReason returns the reason the connection ended.
func (c *conn) closeReason() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

func (c *conn) alive() bool {
	select {
	case <-c.dead:
		return false
	default:
		return true
	}
}

// withTimeout applies the call timeout.
func (c *conn) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, c.callTimeout)
}
