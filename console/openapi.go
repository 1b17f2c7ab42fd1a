package console

import (
	"cmp"
	"encoding"
	"net/http"
	"reflect"
	"regexp"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/advice"
	"github.com/holdfast-mq/holdfast/internal/typed"
)

type object = map[string]any

// parameters explains each name that a route takes: its JSON type, and its meaning. A type that ends in s is a list.
var parameters = map[string][2]string{
	"q":               {"string", "A filter, as on the command line: queue:orders.* since:2h bank"},
	"upto":            {"integer", "List only messages up to this number, and count the newer ones"},
	"from":            {"integer", "The value of next in the previous page"},
	"why":             {"string", "Your reason, for the audit log. Plans and hidden values need one"},
	"group":           {"string", "The id of a group, or at least four characters of it"},
	"number":          {"integers", "The number of a message"},
	"plan":            {"integer", "The number of a plan"},
	"owner":           {"string", "Who looks after the group"},
	"note":            {"string", "A note about the group"},
	"link":            {"string", "A ticket"},
	"resolved":        {"boolean", "Whether the group is resolved"},
	"mute":            {"string", "For how long the group is listed last, such as 8h; 0s ends that"},
	"to":              {"string", "The other group"},
	"blank":           {"integer", "Which # of the title, counted from 1"},
	"raw":             {"boolean", "Do not indent the body"},
	"body":            {"string", "The new body. Without it, the body stays"},
	"key":             {"string", "The new routing key. Without it, the key stays"},
	"set":             {"strings", "A header to set, as NAME=VALUE. It keeps its type"},
	"remove":          {"strings", "A header to remove"},
	"kind":            {"string", "replay or discard"},
	"rate":            {"number", "The most messages in a second; 0 is no limit"},
	"limit":           {"integer", "Take only this many of the oldest"},
	"malformed":       {"boolean", "Also replay messages that their consumer could not decode"},
	"retry_permitted": {"boolean", "The user of Celery or comq may write to the exchange of the replay. If it may not, a copy that fails is lost"},
	"accept_origin":   {"boolean", "Believe the queue that a message names, although its producer could have chosen it"},
	"no_trial":        {"boolean", "Send all at once, and do not stop if they fail. Only for admins"},
	"to_queue":        {"string", "Replay to this queue instead. Only for admins"},
	"all":             {"boolean", "List all messages of the plan, and not only those with trouble"},
	"hash":            {"string", "The hash of the plan that you have read"},
	"broker":          {"string", "The name of a broker"},
	"queue":           {"string", "The name of a queue"},
	"row":             {"strings", "The id of a row in the outbox"},
	"actor":           {"string", "Only what this person did"},
	"since":           {"string", "An age such as 90m or 3d, a date, or an RFC 3339 time"},
	"session":         {"string", "The id of a session"},
}

func describeAPI(*visit) (object, error) {
	paths, types := map[string]object{}, schemas{}
	for _, r := range routes() {
		if path := "/" + strings.TrimPrefix(r.apiPath(), apiPrefix); r.forPrograms {
			if paths[path] == nil {
				paths[path] = object{}
			}
			paths[path][strings.ToLower(r.method)] = types.operation(r)
		}
	}
	return object{
		"openapi": "3.1.0", "info": object{"title": "Holdfast", "version": "1"}, "servers": []object{{"url": "."}}, "paths": paths,
		"security":   []object{{"token": []string{}}},
		"components": object{"schemas": types, "securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}}},
	}, nil
}

var inPath = regexp.MustCompile(`\{(\w+)\}`)

// schemas are the named types of the results.
type schemas object

func (s schemas) operation(r route) object {
	params, fields := []object{}, object{}
	for _, name := range inPath.FindAllStringSubmatch(r.path, -1) {
		p := parameters[name[1]]
		params = append(params, object{"name": name[1], "in": "path", "required": true, "description": p[1], "schema": object{"type": strings.TrimSuffix(p[0], "s")}})
	}
	for _, name := range r.params {
		kind, many := strings.CutSuffix(parameters[name][0], "s")
		schema := object{"type": kind}
		if many {
			schema = object{"type": "array", "items": schema}
		}
		if schema["description"] = parameters[name][1]; r.method == http.MethodGet {
			params = append(params, object{"name": name, "in": "query", "schema": schema})
		} else {
			fields[name] = schema
		}
	}
	if r.repeatable() {
		params = append(params, object{
			"name": "Idempotency-Key", "in": "header", "schema": object{"type": "string"},
			"description": "For 24 hours, the same request with the same key does nothing and gets the first result",
		})
	}
	result := object{"description": "A file or a stream"}
	if r.result != selfServing {
		result = object{"description": "The result", "content": asJSON(s.of(r.result))}
	}
	op := object{
		"summary": r.summary, "description": "Needs: " + r.needs(), "parameters": params,
		"responses": object{"200": result, "default": object{"description": "An error", "content": asJSON(s.of(reflect.TypeFor[problem]()))}},
	}
	if len(fields) > 0 {
		op["requestBody"] = object{"content": asJSON(object{"type": "object", "properties": fields})}
	}
	return op
}

func (r route) needs() string {
	if r.whole {
		return r.role.String() + ", for all queues"
	}
	return r.role.String()
}

func asJSON(schema object) object { return object{"application/json": object{"schema": schema}} }

func (s schemas) of(t reflect.Type) object {
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case t == reflect.TypeFor[typed.Value](), kind == reflect.Interface:
		return object{}
	case kind == reflect.Pointer:
		return s.of(t.Elem())
	case kind == reflect.String, t == reflect.TypeFor[[]byte](), t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return object{"type": "string"}
	case kind == reflect.Slice, kind == reflect.Array:
		return object{"type": []string{"array", "null"}, "items": s.of(t.Elem())}
	case kind == reflect.Map:
		return object{"type": []string{"object", "null"}, "additionalProperties": s.of(t.Elem())}
	case kind == reflect.Struct:
		return s.named(t)
	case kind == reflect.Bool:
		return object{"type": "boolean"}
	case kind == reflect.Float64:
		return object{"type": "number"}
	}
	return object{"type": "integer"}
}

// schemaNames pins the published names of private types, so that these can be renamed or moved. Public types use their Go names.
var schemaNames = map[reflect.Type]string{
	reflect.TypeFor[action]():          "console.action",
	reflect.TypeFor[advice.Advice]():   "console.advice",
	reflect.TypeFor[asideGroup]():      "console.asideGroup",
	reflect.TypeFor[auditPage]():       "console.auditPage",
	reflect.TypeFor[done]():            "console.done",
	reflect.TypeFor[failure]():         "console.failure",
	reflect.TypeFor[failureList]():     "console.failureList",
	reflect.TypeFor[failurePage]():     "console.failurePage",
	reflect.TypeFor[findingsPage]():    "console.findingsPage",
	reflect.TypeFor[header]():          "console.header",
	reflect.TypeFor[hold]():            "console.hold",
	reflect.TypeFor[mapLink]():         "console.mapLink",
	reflect.TypeFor[mapNode]():         "console.mapNode",
	reflect.TypeFor[messageList]():     "console.messageList",
	reflect.TypeFor[messagePage]():     "console.messagePage",
	reflect.TypeFor[openSession]():     "console.openSession",
	reflect.TypeFor[outage]():          "console.outage",
	reflect.TypeFor[outagesPage]():     "console.outagesPage",
	reflect.TypeFor[outboxGroup]():     "console.outboxGroup",
	reflect.TypeFor[outboxPage]():      "console.outboxPage",
	reflect.TypeFor[outboxRow]():       "console.outboxRow",
	reflect.TypeFor[outcome]():         "console.outcome",
	reflect.TypeFor[overviewPage]():    "console.overviewPage",
	reflect.TypeFor[payload]():         "console.payload",
	reflect.TypeFor[permissionsPage](): "console.permissionsPage",
	reflect.TypeFor[person]():          "console.person",
	reflect.TypeFor[planList]():        "console.planList",
	reflect.TypeFor[planPage]():        "console.planPage",
	reflect.TypeFor[problem]():         "console.problem",
	reflect.TypeFor[queue]():           "console.queue",
	reflect.TypeFor[queueMap]():        "console.queueMap",
	reflect.TypeFor[queuesPage]():      "console.queuesPage",
	reflect.TypeFor[wider]():           "console.wider",
}

func (s schemas) named(t reflect.Type) object {
	name := cmp.Or(schemaNames[t], t.String())
	if s[name] == nil {
		fields := object{}
		s[name] = object{"type": "object", "properties": fields}
		s.addFields(t, fields)
	}
	return object{"$ref": "#/components/schemas/" + name}
}

func (s schemas) addFields(t reflect.Type, fields object) {
	for f := range t.Fields() {
		switch name, _, _ := strings.Cut(f.Tag.Get("json"), ","); {
		case f.Anonymous && name == "":
			s.addFields(f.Type, fields)
		case name == "" && f.IsExported():
			fields[f.Name] = s.of(f.Type)
		case name != "" && name != "-":
			fields[name] = s.of(f.Type)
		}
	}
}
