package awssqs

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/lease"
)

func responseError(status int, err error) error {
	return &awshttp.ResponseError{ResponseError: &smithyhttp.ResponseError{
		Response: &smithyhttp.Response{Response: &http.Response{StatusCode: status}}, Err: err,
	}}
}

func apiError(code string) error {
	return &smithy.GenericAPIError{Code: code, Message: "text of " + code}
}

func TestErrorsHaveTheirClass(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name             string
		err              error
		asking, sendings error
	}{
		{"a queue that is missing", responseError(400, &types.QueueDoesNotExist{}), broker.ErrMissing, broker.ErrUnrouted},
		{"a grant that is missing", responseError(403, apiError("AccessDenied")), broker.ErrPermission, broker.ErrRefused},
		{"keys that are refused", responseError(403, apiError("InvalidClientTokenId")), broker.ErrCredentials, broker.ErrRefused},
		{"a throttle", responseError(400, apiError("RequestThrottled")), broker.ErrUnreachable, broker.ErrRefused},
		{"a body that SQS does not take", responseError(400, apiError("InvalidMessageContents")), broker.ErrRefused, broker.ErrRefused},
		{"a fault of the service", responseError(500, apiError("InternalFailure")), broker.ErrUnreachable, broker.ErrUnknown},
		{"a connection that breaks", errors.New("connection reset"), broker.ErrUnreachable, broker.ErrUnknown},
		{"an answer that does not come", context.DeadlineExceeded, broker.ErrUnreachable, broker.ErrUnknown},
	} {
		if err := classify("ask", "Ask", c.err); !errors.Is(err, c.asking) {
			t.Errorf("%s: asking: %v", c.name, err)
		}
		if err := classifySend("orders", c.err); !errors.Is(err, c.sendings) {
			t.Errorf("%s: sending: %v", c.name, err)
		}
	}
}

// A request that never left is as good as one that SQS had no time for.
func TestAnUnsentSettlementIsRetried(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name      string
		err, want error
	}{
		{"no connection", &net.OpError{Op: "dial", Err: errors.New("connection refused")}, lease.ErrTemporary},
		{"a throttle", responseError(400, apiError("RequestThrottled")), lease.ErrTemporary},
		{"a fault of the service", responseError(500, apiError("InternalFailure")), lease.ErrTemporary},
		{"an answer that does not come", context.DeadlineExceeded, lease.ErrNoResponse},
	} {
		if err := classifySettlement(classify("delete", "DeleteMessage", c.err)); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// SQS answers a signature that it cannot verify with the request that it
// expected, and that has the session's token.
func TestARefusedSignatureIsNotQuoted(t *testing.T) {
	t.Parallel()
	err := classify("ask", "Ask", responseError(403, &smithy.GenericAPIError{Code: "SignatureDoesNotMatch", Message: "x-amz-security-token:SECRET"}))
	if !errors.Is(err, broker.ErrCredentials) || strings.Contains(err.Error(), "SECRET") || !strings.Contains(err.Error(), "SignatureDoesNotMatch") {
		t.Errorf("the error is %v", err)
	}
}

// The SDK quotes all that a credential_process has printed, if that is not just JSON.
func TestTheOutputOfACredentialProcessIsNotQuoted(t *testing.T) {
	t.Parallel()
	process := processcreds.NewProvider(`echo 'A new version is available. {"Version":1,"AccessKeyId":"a","SecretAccessKey":"SECRET"}'`)
	_, err := classifiedCredentials{aws.NewCredentialsCache(process)}.Retrieve(t.Context())
	if !errors.Is(err, broker.ErrCredentials) || strings.Contains(err.Error(), "SECRET") || !strings.Contains(err.Error(), "credential_process") {
		t.Errorf("the error is %v", err)
	}
}

func TestOneFailureOfABatchHidesNoSuccess(t *testing.T) {
	t.Parallel()
	r := newBatchResults(3)
	id := func(s string) *string { return &s }
	r.succeeded(id("0"))
	r.failed([]types.BatchResultErrorEntry{{Id: id("2"), Code: id("ReceiptHandleIsInvalid")}})
	got := r.all(nil)
	if got[0] != nil || !errors.Is(got[1], broker.ErrUnknown) || !errors.Is(got[2], broker.ErrRefused) {
		t.Errorf("the results are %v", got)
	}
}
