package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/triage"
)

// operationSpec is what the OpenAPI document says about a route, in addition to the table of routes.
type operationSpec struct {
	id       string   // generated clients name a method by it, so it never changes
	required []string // the parameters that the request's body must have
}

// operations has a row for each route of the API.
var operations = map[string]operationSpec{
	"GET /overview":                    {id: "getOverview"},
	"GET /status":                      {id: "getStatus"},
	"GET /failures":                    {id: "listGroups"},
	"GET /failures/{group}":            {id: "getGroup"},
	"POST /failures/{group}/notes":     {id: "annotateGroup"},
	"POST /failures/{group}/join":      {"joinGroup", []string{"to"}},
	"POST /failures/{group}/part":      {id: "partGroup"},
	"POST /failures/{group}/split":     {id: "splitGroup"},
	"GET /messages":                    {id: "listMessages"},
	"GET /search":                      {id: "getSearch"},
	"POST /search/stop":                {id: "stopSearch"},
	"GET /messages/{number}":           {id: "getMessage"},
	"GET /messages/{number}/body":      {id: "getMessageBody"},
	"POST /messages/{number}/reveal":   {id: "revealMessage"},
	"POST /messages/{number}/plan":     {"createEditPlan", []string{"why"}},
	"POST /export":                     {id: "exportMessages"},
	"POST /restore/declare":            {"declareRestore", nil},
	"POST /restore/dismiss":            {"dismissRestore", nil},
	"POST /erase":                      {"erase", []string{"value"}},
	"GET /plans":                       {id: "listPlans"},
	"POST /plans":                      {"createPlan", []string{"kind", "why"}},
	"POST /plans/dry-run":              {"dryRunPlan", []string{"kind"}},
	"POST /messages/{number}/dry-run":  {id: "dryRunEditPlan"},
	"GET /plans/{plan}":                {id: "getPlan"},
	"POST /plans/{plan}/start":         {id: "startPlan"},
	"POST /plans/{plan}/after-release": {id: "startPlanAfterRelease"},
	"POST /releases":                   {"announceRelease", []string{"queue", "release"}},
	"POST /plans/{plan}/keep-trying":   {id: "keepTryingPlan"},
	"POST /plans/{plan}/approve":       {"approvePlan", []string{"hash"}},
	"POST /plans/{plan}/edit":          {"changePlanEdit", []string{"change"}},
	"POST /plans/{plan}/pause":         {id: "pausePlan"},
	"POST /plans/{plan}/cancel":        {id: "cancelPlan"},
	"POST /plans/{plan}/rate":          {"setPlanRate", []string{"rate"}},
	"POST /plans/{plan}/undo":          {id: "undoPlan"},
	"GET /queues":                      {id: "listQueues"},
	"GET /queue":                       {id: "getQueue"},
	"POST /queue/pause":                {"pauseQueue", []string{"broker", "queue"}},
	"POST /queue/resume":               {"resumeQueue", []string{"broker", "queue"}},
	"POST /queue/limit":                {"limitQueue", []string{"broker", "queue", "rate"}},
	"POST /queue/pass-brake":           {"passBrake", []string{"broker", "queue"}},
	"POST /queue/mute":                 {"muteQueue", []string{"broker", "queue"}},
	"POST /queue/accept":               {"acceptWait", []string{"broker", "queue"}},
	"POST /queue/read":                 {"readDeadLetters", []string{"broker", "queue"}},
	"POST /queue/max-wait":             {"setMaxWait", []string{"broker", "queue", "duration"}},
	"POST /queue/unwatch":              {"unwatchQueue", []string{"broker", "queue"}},
	"POST /queue/suspects":             {"findSuspects", []string{"broker", "queue"}},
	"POST /queue/park":                 {"parkByHand", []string{"broker", "queue", "suspect"}},
	"POST /queue/watch":                {"watchQueue", []string{"broker", "queue"}},
	"POST /queue/take":                 {"takeIncident", []string{"broker", "queue"}},
	"POST /queue/snooze":               {"snoozeIncident", []string{"broker", "queue"}},
	"POST /consumers":                  {id: "reportConsumer"},
	"GET /outages":                     {id: "listOutages"},
	"POST /outages/resume":             {"resumeHold", []string{"broker", "queue"}},
	"GET /outbox":                      {id: "getOutbox"},
	"POST /outbox/rearm":               {"rearmOutboxRows", []string{"row"}},
	"GET /doctor":                      {id: "getFindings"},
	"GET /audit":                       {id: "listAuditEvents"},
	"GET /audit.jsonl":                 {id: "exportAuditEvents"},
	"GET /permissions":                 {id: "getPermissions"},
	"POST /end-session":                {"endSession", []string{"session"}},
	"GET /tokens":                      {id: "listTokens"},
	"POST /tokens":                     {"createToken", []string{"name"}},
	"POST /tokens/revoke":              {"revokeToken", []string{"id"}},
	"GET /events":                      {id: "streamChanges"},
	"GET /openapi.json":                {id: "getOpenAPI"},
	"GET /copy":                        {id: "getCopy"},
	"POST /copy/refresh":               {id: "refreshCopy"},

	"GET /failures.csv":                {id: "listGroupsAsCSV"},
	"GET /messages.csv":                {id: "listMessagesAsCSV"},
	"GET /plans.csv":                   {id: "listPlansAsCSV"},
	"GET /plans/{plan}/messages.csv":   {id: "listPlanMessagesAsCSV"},
	"GET /queues.csv":                  {id: "listQueuesAsCSV"},
	"GET /audit.csv":                   {id: "listAuditEventsAsCSV"},
	"GET /drained":                     {id: "streamDrainedQueue"},
	"POST /messages/{number}/original": {id: "fetchOriginalMessage"},
	"GET /plans/{plan}/body":           {id: "getPlanBody"},
}

// constraints narrow the schemas of some parameters.
var constraints = map[string]jsonObject{
	"kind":       {"enum": []failures.Kind{failures.Replay, failures.Discard}},
	"expiration": {"enum": triage.Expirations()},
	"size":       {"minimum": 1, "maximum": maxPageSize},
	"days":       {"minimum": 1, "maximum": maxTokenDays},
	"limit":      {"minimum": 0, "maximum": failures.MaxPlan},
	"blank":      {"minimum": 1},
	"from":       {"minimum": 0},
	"upto":       {"minimum": 0},
	"bytes":      {"minimum": 0},
	"rate":       {"minimum": 0},
}
