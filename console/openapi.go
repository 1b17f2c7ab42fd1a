package console

import (
	"maps"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/consumer/report"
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
