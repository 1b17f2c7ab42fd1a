package console

import (
	"cmp"
	"encoding"
	"maps"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file derives the OpenAPI document from the table of routes. Tables give each route's operation id and
// parameters, and a [schemaRegistry] describes its result by reflection.

type jsonObject = map[string]any

func describeAPI(*requestContext) (jsonObject, error) {
	paths := map[string]jsonObject{}
	schemas := schemaRegistry{}
	for _, r := range append(routes(), temporaryCopyRoutes()...) {
		if !r.servesAPI {
			continue
		}
		path := r.documentedPath()
		if paths[path] == nil {
			paths[path] = jsonObject{}
		}
		paths[path][strings.ToLower(r.method)] = schemas.operation(r)
	}
	return jsonObject{
		"openapi":  "3.1.0",
		"info":     jsonObject{"title": "Holdfast", "version": "1"},
		"servers":  []jsonObject{{"url": "."}},
		"paths":    paths,
		"security": []jsonObject{{"token": []string{}}},
		"components": jsonObject{
			"schemas":         schemas,
			"securitySchemes": jsonObject{"token": jsonObject{"type": "http", "scheme": "bearer"}},
		},
	}, nil
}

// documentedPath returns the route's path in the OpenAPI document, which lacks the API's prefix.
func (r route) documentedPath() string { return "/" + strings.TrimPrefix(r.apiPath(), apiPrefix) }

func (r route) spec() operationSpec { return operations[r.method+" "+r.documentedPath()] }

var pathParamPattern = regexp.MustCompile(`\{(\w+)\}`)

// operation describes one route, and registers the schemas that it refers to.
func (s schemaRegistry) operation(r route) jsonObject {
	outsideBody := []jsonObject{} // the parameters in the path, the query or a header
	bodyFields := jsonObject{}
	for _, match := range pathParamPattern.FindAllStringSubmatch(r.path, -1) {
		name := match[1]
		p := parameterSpecs[name]
		outsideBody = append(outsideBody, jsonObject{
			"name": name, "in": "path", "required": true, "description": p.description, "schema": jsonObject{"type": p.itemType()},
		})
	}
	for _, name := range r.params {
		p := parameterSpecs[name]
		schema := jsonObject{"type": p.itemType()}
		maps.Copy(schema, parameterConstraints[name])
		if p.isList() {
			schema = jsonObject{"type": "array", "items": schema}
		}
		schema["description"] = p.description
		if r.method == http.MethodGet {
			outsideBody = append(outsideBody, jsonObject{"name": name, "in": "query", "schema": schema})
		} else {
			bodyFields[name] = schema
		}
	}
	if r.acceptsIdempotencyKey() {
		outsideBody = append(outsideBody, jsonObject{
			"name": "Idempotency-Key", "in": "header", "schema": jsonObject{"type": "string"},
			"description": "For 24 hours, the same request with the same key does nothing and gets the first result",
		})
	}
	result := jsonObject{"description": "A file or a stream"}
	if r.result != rawResponseType {
		result = jsonObject{"description": "The result", "content": asJSON(s.schemaFor(r.result))}
	}
	op := jsonObject{
		"operationId": r.spec().id, "summary": r.summary, "description": "Needs: " + r.requiredRoleText(), "parameters": outsideBody,
		"responses": jsonObject{"200": result, "default": jsonObject{"description": "An error", "content": asJSON(s.schemaFor(reflect.TypeFor[errorResponse]()))}},
	}
	if len(bodyFields) > 0 {
		body := jsonObject{"type": "object", "properties": bodyFields, "additionalProperties": false}
		setRequired(body, r.spec().required)
		op["requestBody"] = jsonObject{"content": asJSON(body), "required": len(r.spec().required) > 0}
	}
	if r.takesReport { // its body is a consumer's report, and not a list of parameters
		op["requestBody"] = jsonObject{"content": asJSON(s.schemaFor(reflect.TypeFor[report.Report]())), "required": true}
	}
	return op
}

func setRequired(schema jsonObject, names []string) {
	if len(names) > 0 {
		schema["required"] = slices.Compact(slices.Sorted(slices.Values(names)))
	}
}

func (r route) requiredRoleText() string {
	if r.needsAllQueues {
		return r.role.String() + ", for all queues"
	}
	return r.role.String()
}

func asJSON(schema jsonObject) jsonObject {
	return jsonObject{"application/json": jsonObject{"schema": schema}}
}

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
	"GET /held/{held}":                 {id: "getHeldMessage"},
	"GET /held/{held}/body":            {id: "getHeldMessageBody"},
	"POST /held/{held}/reveal":         {"revealHeldMessage", []string{"broker", "queue"}},
	"POST /export":                     {id: "exportMessages"},
	"POST /restore/declare":            {"declareRestore", nil},
	"POST /restore/dismiss":            {"dismissRestore", nil},
	"POST /erase":                      {"erase", []string{"value"}},
	"GET /plans":                       {id: "listPlans"},
	"POST /plans":                      {"createPlan", []string{"kind", "why"}},
	"POST /plans/dry-run":              {"dryRunPlan", []string{"kind"}},
	"POST /messages/{number}/dry-run":  {id: "dryRunEditPlan"},
	"GET /plans/{plan}":                {id: "getPlan"},
	"GET /plans/{plan}/superseded":     {id: "getPlanSuperseded"},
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

// parameter describes one parameter of the API.
type parameter struct {
	jsonType    string // such as "string"; a plural, such as "strings", is a list
	description string
}

func (p parameter) isList() bool { return strings.HasSuffix(p.jsonType, "s") }

// itemType returns the JSON type of one value.
func (p parameter) itemType() string { return strings.TrimSuffix(p.jsonType, "s") }

// parameterSpecs describes each name that a route of the API takes.
var parameterSpecs = map[string]parameter{
	"value":           {"string", "The address or id to erase; never in the URL"},
	"also":            {"strings", "The name of an uncertain match that is this customer's, and so is erased too"},
	"keep":            {"strings", "The name of an uncertain match that you confirm to be somebody else's"},
	"confirm":         {"boolean", "Erase for good, instead of a preview"},
	"q":               {"string", "A filter, as on the command line: queue:orders.* since:2h bank"},
	"whole":           {"boolean", "Search until the page is full, instead of for three seconds"},
	"upto":            {"integer", "List only messages up to this number, and count the newer ones"},
	"from":            {"integer", "The value of next in the previous page. The last page has no next"},
	"size":            {"integer", "The most items on a page. The default is 50, and 200 for groups"},
	"unstored":        {"boolean", "true reads the held messages even if that is costly, and false only counts them. The default reads them if that is cheap"},
	"held":            {"string", "The key of a held message, as a list has it"},
	"exact":           {"boolean", "Never read a comparison as the text of an error, suggest no filters or columns, and only count the held messages"},
	"fields":          {"boolean", "Add all fields of each message, and the values that the filter compares. Only for operators"},
	"typed":           {"boolean", "Add the typed headers and the body to record. Only for operators"},
	"bytes":           {"integer", "With typed, the most bytes of the body; 0 is all"},
	"patience":        {"string", "After how long a trial takes silence for success, such as 10m. Only for admins"},
	"leave_doubtful":  {"boolean", "Do not send a message again if nobody knows whether its copy has arrived"},
	"refuse_key":      {"strings", "A pattern of routing keys whose messages are not replayed"},
	"expiration":      {"string", "What to do with messages that had an expiration"},
	"name":            {"string", "What the token is for, such as laptop"},
	"days":            {"integer", "How long the token lasts. The default is 7"},
	"id":              {"string", "The id of a personal token"},
	"why":             {"string", "Your reason, for the audit log. Plans and hidden values need one"},
	"group":           {"string", "The id of a group, or at least four characters of it"},
	"number":          {"integers", "The number of a message"},
	"plan":            {"integer", "The number of a plan"},
	"owner":           {"string", "Who looks after the group"},
	"note":            {"string", "A note about the group"},
	"previous_note":   {"string", "The note that you have read. If the group has another one by now, nothing changes"},
	"link":            {"string", "A ticket"},
	"resolved":        {"boolean", "Whether the group is resolved"},
	"team":            {"string", "The team whose notes change; by default each of yours in which the group occurs"},
	"mute":            {"string", "For how long the group is listed last, such as 8h; 0s ends that"},
	"to":              {"string", "The other group"},
	"blank":           {"integer", "Which # of the title, counted from 1"},
	"field":           {"string", "A field such as body.currency, header.tenant or, for a split, type"},
	"columns":         {"string", "Fields to show, separated by commas. The default is those that differ. Only for operators"},
	"raw":             {"boolean", "Do not indent the body"},
	"body":            {"string", "The new body. Without it, the body stays"},
	"key":             {"string", "The new routing key. Without it, the key stays"},
	"set":             {"strings", "A header to set, as NAME=VALUE. It keeps its type"},
	"remove":          {"strings", "A header to remove"},
	"change":          {"strings", "A change to each copy, such as set body.currency=EUR, remove header.debug, rename body.zip=postcode, convert body.qty=number or move body.zip=body.address.zip"},
	"for":             {"string", "When to give up, such as 8h. The default is 24h"},
	"tries":           {"integer", "How often one message may be replayed. The default is 10"},
	"interval":        {"string", "The pause after the first failed trial, which doubles up to 1h. The default is 1m"},
	"after_release":   {"boolean", "Make a trial after each release, and not at intervals"},
	"kind":            {"string", "replay or discard"},
	"rate":            {"number", "The most messages in a second; 0 is no limit"},
	"limit":           {"integer", "Take only this many of the oldest"},
	"malformed":       {"boolean", "Also replay messages that their consumer could not decode"},
	"retry_permitted": {"boolean", "The user of Celery or comq may write to the exchange of the replay. If it may not, a copy that fails is lost"},
	"accept_origin":   {"boolean", "Believe the queue that a message names, although its producer could have chosen it"},
	"include_held":    {"boolean", "Also replay the messages that are held after their last attempt. The default is true, unless the filter has upto: or place:"},
	"accept_wrappers": {"boolean", "Also send dead letters without an origin that look like a wrapper around the real message. Only if a person sees the preview"},
	"accept_overflow": {"boolean", "Do not stop if the copies may push live messages out of a queue with a length limit"},
	"without_hidden":  {"boolean", "Export messages without their hidden values, and do not fail. They cannot be imported"},
	"accept_risk":     {"strings", "The code of a risk to accept, as a refusal names it"},
	"release":         {"string", "The release that is deployed"},
	"no_trial":        {"boolean", "Send all at once, and do not stop if they fail. Only for admins"},
	"to_queue":        {"string", "Replay to this queue instead. Only for admins"},
	"all":             {"boolean", "List all messages of the plan, and not only those with trouble"},
	"hash":            {"string", "The hash of the plan or preview that you have read"},
	"broker":          {"string", "The name of a broker"},
	"queue":           {"string", "The name of a queue"},
	"suspect":         {"strings", "The id of a suspect"},
	"message_id":      {"strings", "The id of a waiting message, as its producer or holdfast peek prints it"},
	"count":           {"integer", "The count of the preview. The default is the number of suspects"},
	"observe":         {"string", "How long to watch whether the consumer moves on, such as 30s"},
	"wait":            {"boolean", "Wait up to 20 s for consumers that must stop"},
	"side_effects":    {"boolean", "Read messages even if that counts towards a delivery limit"},
	"hours":           {"integer", "How many hours of history: 1 to 24. The default is 1"},
	"duration":        {"string", "A time such as 30m; 0s ends the setting. Up to 24h for the brake and 168h for a snooze, by default 1h. A max wait is 30s to 744h"},
	"state":           {"strings", "no_consumer, stuck or falling_behind. Without any, all are announced again"},
	"row":             {"strings", "The id of a row in the outbox"},
	"actor":           {"string", "Only what this person did"},
	"since":           {"string", "An age such as 90m or 3d, a date, or an RFC 3339 time"},
	"session":         {"string", "The id of a session"},

	"accept_missing_field": {"boolean", "Count the erasure as complete although no message has the field"},
}

// parameterConstraints narrow the schemas of some parameters.
var parameterConstraints = map[string]jsonObject{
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

// schemaRegistry collects the schemas of the structs in the results, by name. It becomes components.schemas.
type schemaRegistry jsonObject

// schemaFor returns the schema of the JSON that a Go type is marshalled to.
func (s schemaRegistry) schemaFor(t reflect.Type) jsonObject {
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		return jsonObject{"type": "string", "format": "date-time"}
	case t == reflect.TypeFor[typed.Value](), kind == reflect.Interface: // any JSON value
		return jsonObject{}
	case kind == reflect.Pointer:
		return s.schemaFor(t.Elem())
	case kind == reflect.String, t == reflect.TypeFor[[]byte](), t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return jsonObject{"type": "string"}
	case kind == reflect.Slice, kind == reflect.Array:
		return jsonObject{"type": []string{"array", "null"}, "items": s.schemaFor(t.Elem())}
	case kind == reflect.Map:
		return jsonObject{"type": []string{"object", "null"}, "additionalProperties": s.schemaFor(t.Elem())}
	case kind == reflect.Struct:
		return s.schemaRef(t)
	case kind == reflect.Bool:
		return jsonObject{"type": "boolean"}
	case kind == reflect.Float64:
		return jsonObject{"type": "number"}
	}
	return jsonObject{"type": "integer"}
}

// schemaRef registers the schema of a struct, and returns a reference to it.
func (s schemaRegistry) schemaRef(t reflect.Type) jsonObject {
	name := t.String()
	if s[name] == nil {
		fields := jsonObject{}
		schema := jsonObject{"type": "object", "properties": fields}
		s[name] = schema // before its fields, which may refer to it
		required := s.addFields(t, fields)
		setRequired(schema, required)
	}
	return jsonObject{"$ref": "#/components/schemas/" + name}
}

// addFields adds the JSON fields of a struct to fields, also those of embedded structs. It returns the names of those
// that are never omitted.
func (s schemaRegistry) addFields(t reflect.Type, fields jsonObject) (required []string) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous && name == "" {
			requiredOfEmbedded := s.addFields(f.Type, fields)
			required = append(required, requiredOfEmbedded...)
			continue
		}
		if name == "-" || !f.IsExported() {
			continue
		}
		name = cmp.Or(name, f.Name)
		fields[name] = s.schemaFor(f.Type)
		if !strings.Contains(options, "omit") {
			required = append(required, name)
		}
	}
	return required
}
