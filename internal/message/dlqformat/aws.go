package dlqformat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// The SQS driver adds these headers to the messages of queues that are not Holdfast's.
const (
	SQSSentAt = "x-sqs-sent-at"
	SQSTarget = "x-sqs-target" // TARGET_ARN, as the driver spells queues
	sqsID     = "x-sqs-message-id"
)

var (
	lambdaFields      = []string{"RequestID", "ErrorCode", "ErrorMessage"}
	eventBridgeFields = []string{"RULE_ARN", "TARGET_ARN", "ERROR_CODE", "ERROR_MESSAGE", "EXHAUSTED_RETRY_CONDITION", "RETRY_ATTEMPTS"}
	schedulerFields   = []string{
		"SCHEDULE_ARN", "TARGET_ARN", "ERROR_CODE", "ERROR_MESSAGE", "EXHAUSTED_RETRY_CONDITION", "RETRY_ATTEMPTS",
		"EXECUTION_ID", "IS_PAYLOAD_TRUNCATED", "SCHEDULED_TIME",
	}
)

// AWSFields returns the attributes that Lambda or EventBridge has added to a dead letter. Their names are so common that
// they count only together, and only on SQS.
func AWSFields(headers map[string]any) []string {
	h := table(headers)
	for _, fields := range [][]string{eventBridgeFields, schedulerFields, lambdaFields} {
		hasFirstThree := h.has(fields[0]) && h.has(fields[1]) && h.has(fields[2])
		if h.has(sqsID) && hasFirstThree {
			return fields
		}
	}
	return nil
}

// hasAWSFields is false after a redrive: then the message has failed in a queue since.
func hasAWSFields(l DeadLetter, fields []string) bool {
	return !l.DeadLettered && slices.Equal(AWSFields(l.Headers), fields)
}

// readDelivery reads why a rule or a schedule could not reach its target.
func readDelivery(fields []string) func(DeadLetter) (Record, bool) {
	return func(l DeadLetter) (Record, bool) {
		if !hasAWSFields(l, fields) {
			return Record{}, false
		}
		h := table(l.Headers)
		code := h.text("ERROR_CODE")
		return Record{
			Task:      h.text(fields[0]), // the ARN of the rule or the schedule
			ErrorType: code,
			Error:     joinError(code, h.text("ERROR_MESSAGE")),
			Attempts:  1 + h.count("RETRY_ATTEMPTS"),
		}, true
	}
}

// eventBridge is the dead-letter queue of a rule's target.
var eventBridge = library{
	name: "EventBridge",
	read: readDelivery(eventBridgeFields),
	claimOfLetter: func(l DeadLetter) Claim {
		if !hasAWSFields(l, eventBridgeFields) {
			return Claim{}
		}
		h := table(l.Headers)
		return Claim{Queue: cmp.Or(h.text(SQSTarget), h.text("TARGET_ARN")), KeyOnly: true, Moved: true}
	},
}

// lambda is the dead-letter queue of a function, which does not name it, or its destination on failure.
var lambda = library{
	name: "Lambda",
	read: func(l DeadLetter) (Record, bool) {
		if h := table(l.Headers); hasAWSFields(l, lambdaFields) {
			return Record{ID: h.text("RequestID"), Error: h.text("ErrorMessage")}, true
		}
		v := readInvocation(l)
		if v == nil {
			return Record{}, false
		}
		response, _ := v.ResponsePayload.(map[string]any)
		class := table(response).text("errorType")
		request := v.RequestContext
		return Record{
			ID:        request.text("requestId"),
			Task:      request.text("functionArn"),
			Attempts:  request.count("approximateInvokeCount"),
			ErrorType: class,
			Error:     cmp.Or(joinError(class, table(response).text("errorMessage")), request.text("condition")),
		}, true
	},
	claimOfLetter: func(l DeadLetter) Claim {
		v := readInvocation(l)
		if v == nil {
			return Claim{}
		}
		return Claim{Queue: strings.TrimSuffix(v.RequestContext.text("functionArn"), ":$LATEST"), KeyOnly: true, Moved: true}
	},
	payload: lambdaPayload,
	added:   func(h table) []string { return AWSFields(h) },
}

// invocation is the record that Lambda sends to a destination.
type invocation struct {
	RequestContext  table
	RequestPayload  json.RawMessage
	ResponsePayload any
}

func readInvocation(l DeadLetter) *invocation {
	if l.DeadLettered || hasAWSFields(l, lambdaFields) { // then the body is the message that failed
		return nil
	}
	isOnSQS := table(l.Headers).has(sqsID)
	if !isOnSQS || !bytes.Contains(l.Body, []byte(`"requestContext"`)) {
		return nil
	}
	v := &invocation{}
	if !decodeJSON(l.Body, v) {
		return nil
	}
	if condition := v.RequestContext.text("condition"); condition == "" || condition == "Success" {
		return nil
	}
	return v
}

// lambdaPayload returns the event inside the record of a failed invocation.
func lambdaPayload(l DeadLetter) Payload {
	switch v := readInvocation(l); {
	case v == nil:
		return Payload{Body: l.Body}
	case v.RequestPayload == nil:
		return Payload{refusal: "it only points to the records of a stream: Lambda has not copied them"}
	default:
		return Payload{Body: v.RequestPayload}
	}
}

// withSQS gives a dead letter the only time that SQS has.
func withSQS(r Record, h table) Record {
	if h.has(SQSSentAt) {
		r.FailedAt = cmp.Or(r.FailedAt, h.time(SQSSentAt))
	}
	return r
}
