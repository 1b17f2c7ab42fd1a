package gcppubsub

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/api/option"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestSplitRequest_confirms_no_unsent_message(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	refuse := func(context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
		return status.Error(codes.ResourceExhausted, "the quota is used up")
	}
	c, err := dial(Config{
		Emulator: listener.Addr().String(), CallTimeout: time.Minute,
		Options: []option.ClientOption{option.WithGRPCDialOption(grpc.WithChainUnaryInterceptor(refuse))},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	list := make([]*pubsubpb.PubsubMessage, maxPublishBatch+1)
	for i := range list {
		list[i] = &pubsubpb.PubsubMessage{Data: []byte("a")}
	}
	for i, err := range c.publishAll(t.Context(), "projects/test/topics/orders", list) {
		if !errors.Is(err, broker.ErrRefused) {
			t.Fatalf("message %d is not stored, and its result is %v", i, err)
		}
	}
}
