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

	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/typed"
)

// This file derives the OpenAPI document from the table of routes. A route's parameters are described in
// openapi_parameters.go, its operation id is in openapi_operations.go, and openapi_schemas.go describes its result by
// reflection.

type jsonObject = map[string]any

// parameters describes each name that a route of the API takes.
var parameters = map[string][2]string{
	"value":           {"string", "The address or id to erase; never in the URL"},
	"confirm":         {"boolean", "Erase for good, instead of a preview"},
	"q":               {"string", "A filter, as on the command line: queue:orders.* since:2h bank"},
	"whole":           {"boolean", "Search until the page is full, instead of for three seconds"},
	"upto":            {"integer", "List only messages up to this number, and count the newer ones"},
	"from":            {"integer", "The value of next in the previous page. The last page has no next"},
	"size":            {"integer", "The most items on a page. The default is 50, and 200 for groups"},
	"unstored":        {"boolean", "Also describe the failed messages that the store does not have, such as held ones. That may read their hold"},
	"exact":           {"boolean", "Never read a comparison as the text of an error, and suggest no filters or columns"},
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
}

func describeAPI(*requestContext) (jsonObject, error) {
	paths, types := map[string]jsonObject{}, schemaRegistry{}
	for _, r := range append(routes(), copyRoutes()...) {
		if path := r.documentedPath(); r.servesAPI {
			if paths[path] == nil {
				paths[path] = jsonObject{}
			}
			paths[path][strings.ToLower(r.method)] = types.operation(r)
		}
	}
	return jsonObject{
		"openapi": "3.1.0", "info": jsonObject{"title": "Holdfast", "version": "1"}, "servers": []jsonObject{{"url": "."}}, "paths": paths,
		"security":   []jsonObject{{"token": []string{}}},
		"components": jsonObject{"schemas": types, "securitySchemes": jsonObject{"token": jsonObject{"type": "http", "scheme": "bearer"}}},
	}, nil
}

// documentedPath returns the route's path in the OpenAPI document, which lacks the API's prefix.
func (r route) documentedPath() string { return "/" + strings.TrimPrefix(r.apiPath(), apiPrefix) }

func (r route) spec() operationSpec { return operations[r.method+" "+r.documentedPath()] }

var pathParamPattern = regexp.MustCompile(`\{(\w+)\}`)

// schemaRegistry collects the schemas of the structs in the results, by name. It becomes components.schemas.
type schemaRegistry jsonObject

func (s schemaRegistry) operation(r route) jsonObject {
	params, fields := []jsonObject{}, jsonObject{}
	for _, name := range pathParamPattern.FindAllStringSubmatch(r.path, -1) {
		p := parameters[name[1]]
		params = append(params, jsonObject{"name": name[1], "in": "path", "required": true, "description": p[1], "schema": jsonObject{"type": strings.TrimSuffix(p[0], "s")}})
	}
	for _, name := range r.params {
		kind, many := strings.CutSuffix(parameters[name][0], "s")
		schema := jsonObject{"type": kind}
		maps.Copy(schema, constraints[name])
		if many {
			schema = jsonObject{"type": "array", "items": schema}
		}
		schema["description"] = parameters[name][1]
		if r.method == http.MethodGet {
			params = append(params, jsonObject{"name": name, "in": "query", "schema": schema})
		} else {
			fields[name] = schema
		}
	}
	if r.acceptsIdempotencyKey() {
		params = append(params, jsonObject{
			"name": "Idempotency-Key", "in": "header", "schema": jsonObject{"type": "string"},
			"description": "For 24 hours, the same request with the same key does nothing and gets the first result",
		})
	}
	result := jsonObject{"description": "A file or a stream"}
	if r.result != rawResponseType {
		result = jsonObject{"description": "The result", "content": asJSON(s.schemaFor(r.result))}
	}
	op := jsonObject{
		"operationId": r.spec().id, "summary": r.summary, "description": "Needs: " + r.requiredRoleText(), "parameters": params,
		"responses": jsonObject{"200": result, "default": jsonObject{"description": "An error", "content": asJSON(s.schemaFor(reflect.TypeFor[errorResponse]()))}},
	}
	if len(fields) > 0 {
		body := jsonObject{"type": "object", "properties": fields, "additionalProperties": false}
		setRequired(body, r.spec().required)
		op["requestBody"] = jsonObject{"content": asJSON(body), "required": len(r.spec().required) > 0}
	}
	if r.takesReport {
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

// schemaNames fixes the names under which private types were first published. Generated clients use those names, so
// they must stay when a Go type is renamed or moved. Any other type appears under its Go name.
var schemaNames = map[reflect.Type]string{
	reflect.TypeFor[routePermission]():  "console.action",
	reflect.TypeFor[advice.Advice]():    "console.advice",
	reflect.TypeFor[setAsideGroup]():    "console.asideGroup",
	reflect.TypeFor[auditPage]():        "console.auditPage",
	reflect.TypeFor[actionResult]():     "console.done",
	reflect.TypeFor[advisedGroup]():     "console.failure",
	reflect.TypeFor[groupList]():        "console.failureList",
	reflect.TypeFor[groupPage]():        "console.failurePage",
	reflect.TypeFor[findingsPage]():     "console.findingsPage",
	reflect.TypeFor[header]():           "console.header",
	reflect.TypeFor[holdStatus]():       "console.hold",
	reflect.TypeFor[mapLink]():          "console.mapLink",
	reflect.TypeFor[mapNode]():          "console.mapNode",
	reflect.TypeFor[messageList]():      "console.messageList",
	reflect.TypeFor[messagePage]():      "console.messagePage",
	reflect.TypeFor[sessionInfo]():      "console.openSession",
	reflect.TypeFor[outage]():           "console.outage",
	reflect.TypeFor[outagesPage]():      "console.outagesPage",
	reflect.TypeFor[outboxGroup]():      "console.outboxGroup",
	reflect.TypeFor[outboxPage]():       "console.outboxPage",
	reflect.TypeFor[outboxRow]():        "console.outboxRow",
	reflect.TypeFor[planOutcome]():      "console.outcome",
	reflect.TypeFor[overviewPage]():     "console.overviewPage",
	reflect.TypeFor[payload]():          "console.payload",
	reflect.TypeFor[permissionsPage]():  "console.permissionsPage",
	reflect.TypeFor[principal]():        "console.person",
	reflect.TypeFor[planList]():         "console.planList",
	reflect.TypeFor[planPage]():         "console.planPage",
	reflect.TypeFor[errorResponse]():    "console.problem",
	reflect.TypeFor[queueStatus]():      "console.queue",
	reflect.TypeFor[queueMap]():         "console.queueMap",
	reflect.TypeFor[queuesPage]():       "console.queuesPage",
	reflect.TypeFor[statusPage]():       "console.status",
	reflect.TypeFor[tokenInfo]():        "console.token",
	reflect.TypeFor[tokenList]():        "console.tokenList",
	reflect.TypeFor[filterSuggestion](): "console.wider",
}

// schemaRef registers the schema of a struct, and returns a reference to it.
func (s schemaRegistry) schemaRef(t reflect.Type) jsonObject {
	name := cmp.Or(schemaNames[t], t.String())
	if s[name] == nil {
		fields := jsonObject{}
		schema := jsonObject{"type": "object", "properties": fields}
		s[name] = schema
		setRequired(schema, s.addFields(t, fields))
	}
	return jsonObject{"$ref": "#/components/schemas/" + name}
}

// addFields adds the JSON fields of a struct to fields, also those of embedded structs. It returns the names of those
// that are never omitted.
func (s schemaRegistry) addFields(t reflect.Type, fields jsonObject) (required []string) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous && name == "" {
			required = append(required, s.addFields(f.Type, fields)...)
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
