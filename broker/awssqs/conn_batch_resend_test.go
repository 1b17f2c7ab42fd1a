package awssqs

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestEachMessageOfARefusedBatchIsSentAlone(t *testing.T) {
	t.Parallel()
	var stored sync.Map
	queue := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in sqs.SendMessageBatchInput
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			t.Error(err)
		}
		if len(in.Entries) != 1 || aws.ToString(in.Entries[0].MessageBody) == "bad" {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, `{"__type":"InvalidParameterValue","message":"no"}`)
			return
		}
		stored.Store(aws.ToString(in.Entries[0].MessageBody), true)
		_, _ = io.WriteString(w, `{"Successful":[{"Id":"0","MessageId":"m"}]}`)
	}))
	defer queue.Close()
	keys := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: "a", SecretAccessKey: "b"}, nil
	})
	b, err := Open(t.Context(), Config{AWS: &aws.Config{}, Region: "eu-west-1", Endpoint: queue.URL, Credentials: keys})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = b.Close() }()
	list := []*outgoing{{body: "first"}, {body: "bad"}, {body: "last"}}
	got := b.client.sendBatch(t.Context(), queue.URL+"/000000000000/orders", list)
	for i, want := range []error{nil, broker.ErrRefused, nil} {
		if _, there := stored.Load(list[i].body); !errors.Is(got[i], want) || there != (want == nil) {
			t.Errorf("%s: stored is %v, and the result is %v", list[i].body, there, got[i])
		}
	}
}
