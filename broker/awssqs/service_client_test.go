package awssqs

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/lambda"
)

// It only computes addresses, and calls none.
func TestOtherServicesFollowTheEndpointOnlyToAnEmulator(t *testing.T) {
	t.Setenv(endpointVariables[serviceLambda], "")
	for _, c := range []struct{ region, endpoint, want string }{
		{"eu-west-1", "", "https://lambda.eu-west-1.amazonaws.com"},
		{"cn-north-1", "", "https://lambda.cn-north-1.amazonaws.com.cn"},
		{"eu-west-1", "https://vpce-1.sqs.eu-west-1.vpce.amazonaws.com", "https://lambda.eu-west-1.amazonaws.com"},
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
