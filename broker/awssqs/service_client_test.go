package awssqs

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/lambda"

	"github.com/holdfast-mq/holdfast/broker"
)

// It only computes addresses, and calls none.
func TestOtherServicesFollowTheEndpointOnlyToAnEmulator(t *testing.T) {
	t.Setenv(endpointVariables[serviceLambda], "")
	for _, c := range []struct{ region, endpoint, want string }{
		{"eu-west-1", "", "https://lambda.eu-west-1.amazonaws.com"},
		{"cn-north-1", "", "https://lambda.cn-north-1.amazonaws.com.cn"},
		{"eu-west-1", "https://vpce-1.sqs.eu-west-1.vpce.amazonaws.com", "https://lambda.eu-west-1.amazonaws.com"},
		{"eusc-de-east-1", "https://sqs.eusc-de-east-1.amazonaws.eu", "https://lambda.eusc-de-east-1.amazonaws.eu"},
		{"eu-west-1", "http://127.0.0.1:1", "http://127.0.0.1:1"},
	} {
		b, err := Open(t.Context(), Config{AWS: &aws.Config{}, Region: c.region, Endpoint: c.endpoint})
		if err != nil {
			t.Fatal(err)
		}
		o := b.client.lambda(1).Options()
		resolved, err := o.EndpointResolverV2.ResolveEndpoint(t.Context(), lambda.EndpointParameters{Region: &o.Region, Endpoint: o.BaseEndpoint})
		if got := resolved.URI.String(); got != c.want {
			t.Errorf("%+v: got %s, %v", c, got, err)
		}
	}
}

func TestAThrottledEventIsRepeatedAndNotRefused(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	bus := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		calls.Add(1)
		_, _ = io.WriteString(w, `{"FailedEntryCount":1,"Entries":[{"ErrorCode":"ThrottlingException"}]}`)
	}))
	defer bus.Close()
	b, err := Open(t.Context(), Config{AWS: &aws.Config{}, Region: "eu-west-1", Endpoint: bus.URL, Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: "a", SecretAccessKey: "b"}, nil
	}), Attempts: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = b.Close() }()
	err = b.client.putEvent(t.Context(), "default", &outgoing{body: `{"source":"s","detail-type":"t","detail":{}}`})
	if calls.Load() != 2 || !errors.Is(err, broker.ErrUnreachable) || errors.Is(err, broker.ErrRefused) {
		t.Errorf("%d calls: %v", calls.Load(), err)
	}
}
