package awssqs

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
)

func TestTotalsCountMessagesInFlightButNoDelayedOnes(t *testing.T) {
	t.Parallel()
	account := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		url := "http://" + r.Host + "/000000000000/orders"
		_, _ = io.WriteString(w, map[string]string{
			"AmazonSQS.ListQueues": `{"QueueUrls": ["` + url + `", "` + url + `-hold", "` + url + `-parked"]}`,
			"AmazonSQS.GetQueueAttributes": `{"Attributes": {"DelaySeconds": "90", "ApproximateNumberOfMessages": "2",
				"ApproximateNumberOfMessagesNotVisible": "30", "ApproximateNumberOfMessagesDelayed": "400"}}`,
		}[r.Header.Get("X-Amz-Target")])
	}))
	defer account.Close()
	keys := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: "a", SecretAccessKey: "b"}, nil
	})
	b, err := Open(t.Context(), Config{AWS: &aws.Config{}, Region: "eu-west-1", Endpoint: account.URL, Credentials: keys})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = b.Close() }()
	if names, err := b.QueueNames(t.Context()); err != nil || !slices.Equal(names, []string{"orders"}) {
		t.Errorf("it lists %q, %v", names, err)
	}
	got, err := b.Sample(t.Context(), "orders")
	if err != nil || got.Ready.Or(-1) != 2 || got.Unsettled != 30 || got.Finished.Known() || got.Consumers.Known() {
		t.Errorf("%+v, %v", got, err)
	}
}
