package dlqformat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// Lambda and EventBridge send an event that they could not process or deliver to an SQS queue. They describe the
// failure in attributes, except that Lambda's "destination on failure" gets a JSON record with the event inside.

// Headers that the SQS driver adds. The first two appear only in queues that are not Holdfast's.
const (
	SQSSentAt = "x-sqs-sent-at"    // when the message was first sent
	SQSTarget = "x-sqs-target"     // the result of [AWSTarget], in the form in which the driver names queues
	sqsID     = "x-sqs-message-id" // shows that a message was read from SQS
)

// The attributes that each service adds. The first three of a list identify the service.
var (
	lambdaFields      = []string{"RequestID", "ErrorCode", "ErrorMessage"}
	eventBridgeFields = []string{"RULE_ARN", "TARGET_ARN", "ERROR_CODE", "ERROR_MESSAGE", "EXHAUSTED_RETRY_CONDITION", "RETRY_ATTEMPTS"}
	schedulerFields   = []string{
		"SCHEDULE_ARN", "TARGET_ARN", "ERROR_CODE", "ERROR_MESSAGE", "EXHAUSTED_RETRY_CONDITION", "RETRY_ATTEMPTS",
		"EXECUTION_ID", "IS_PAYLOAD_TRUNCATED", "SCHEDULED_TIME",
	}
)

// awsFields returns the names of the attributes that Lambda, EventBridge or Scheduler has added to a dead letter, or
// nil. The names are so common that they count only together, and only on SQS.
func awsFields(headers map[string]any) []string {
	h := table(headers)
	for _, fields := range [][]string{eventBridgeFields, schedulerFields, lambdaFields} {
		hasFirstThree := h.has(fields[0]) && h.has(fields[1]) && h.has(fields[2])
		if h.has(sqsID) && hasFirstThree {
			return fields
		}
	}
	return nil
}

// hasAWSFields reports whether the service with these attributes has sent l to its queue. That is false if SQS has
// moved l there by a redrive policy: then the message has failed in a queue since, and the attributes are stale.
func hasAWSFields(l DeadLetter, fields []string) bool {
	return !l.DeadLettered && slices.Equal(awsFields(l.Headers), fields)
}

// readFailedDelivery returns the read function for a rule or a schedule that could not reach its target.
func readFailedDelivery(fields []string) func(DeadLetter) (Record, bool) {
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

// eventBridge is the format in the dead-letter queue of a rule's target.
var eventBridge = library{
	name: "EventBridge",
	read: readFailedDelivery(eventBridgeFields),
	claimFromLetter: func(l DeadLetter) Claim {
		if !hasAWSFields(l, eventBridgeFields) {
			return Claim{}
		}
		h := table(l.Headers)
		// The target counts as the queue in which the event failed. KeyOnly says that no exchange is known.
		return Claim{Queue: cmp.Or(h.text(SQSTarget), h.text("TARGET_ARN")), KeyOnly: true, Moved: true}
	},
}

// lambda is AWS Lambda, in two formats. A function's dead-letter queue gets the event with attributes, which do not
// name the function. Its destination on failure gets a record of the invocation, with the event inside.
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
	claimFromLetter: func(l DeadLetter) Claim {
		v := readInvocation(l)
		if v == nil {
			return Claim{}
		}
		return Claim{Queue: strings.TrimSuffix(v.RequestContext.text("functionArn"), ":$LATEST"), KeyOnly: true, Moved: true}
	},
	payload:              lambdaPayload,
	commonlyNamedHeaders: func(h table, _ Custom) []string { return awsFields(h) }, // also those of EventBridge and Scheduler
}

// invocation is the record that Lambda sends to a destination:
//
//	{"requestContext": {"functionArn": "…", "condition": "RetriesExhausted"},
//	 "requestPayload": {…}, "responsePayload": {"errorType": "…", "errorMessage": "…"}}
type invocation struct {
	RequestContext  table
	RequestPayload  json.RawMessage
	ResponsePayload any
}

// readInvocation returns nil unless the body of l is Lambda's record of an invocation that failed.
func readInvocation(l DeadLetter) *invocation {
	if l.DeadLettered || hasAWSFields(l, lambdaFields) { // then the body is the message that failed
		return nil
	}
	isOnSQS := table(l.Headers).has(sqsID)
	if !isOnSQS || !bytes.Contains(l.Body, []byte(`"requestContext"`)) {
		return nil
	}
	record := &invocation{}
	if !decodeJSON(l.Body, record) {
		return nil
	}
	if condition := record.RequestContext.text("condition"); condition == "" || condition == "Success" {
		return nil
	}
	return record
}

// lambdaPayload returns the event inside the record of a failed invocation.
func lambdaPayload(l DeadLetter) Payload {
	switch record := readInvocation(l); {
	case record == nil:
		return Payload{Body: l.Body}
	case record.RequestPayload == nil:
		return Payload{refusal: "it only points to the records of a stream: Lambda has not copied them"}
	default:
		return Payload{Body: record.RequestPayload}
	}
}

// withSQSSentTime fills in a missing time of failure with the time at which the message was sent, because SQS does not
// record when a message fails.
func withSQSSentTime(r Record, h table) Record {
	if h.has(SQSSentAt) {
		r.FailedAt = cmp.Or(r.FailedAt, h.time(SQSSentAt))
	}
	return r
}
