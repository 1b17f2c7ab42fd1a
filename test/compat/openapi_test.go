package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
)

type openAPI struct {
	Paths      map[string]map[string]operation
	Components struct {
		Schemas         map[string]*schema
		SecuritySchemes map[string]struct{ Type, Scheme string }
	}
}

type operation struct {
	Description string // names the role
	Parameters  []struct {
		Name, In string
		Required bool
		Schema   *schema
	}
	RequestBody body
	Responses   map[string]body
}

type body struct {
	Content map[string]struct{ Schema *schema }
}

type schema struct {
	Ref                         string `json:"$ref"`
	Type                        any
	Format                      string
	Required                    []string
	Properties                  map[string]*schema
	Items, AdditionalProperties *schema
}

// UnmarshalJSON reads false, which allows no further properties, as a schema without a value.
func (s *schema) UnmarshalJSON(text []byte) error {
	if string(text) == "false" {
		s.Type = "none"
		return nil
	}
	type fields schema
	return json.Unmarshal(text, (*fields)(s))
}

func addOpenAPI(t *testing.T, f facts, url string) {
	resp, err := http.Get(url)
	must(t, err)
	defer resp.Body.Close()
	var api openAPI
	must(t, json.NewDecoder(resp.Body).Decode(&api))
	if len(api.Paths) == 0 {
		t.Fatalf("%s describes no route: %s", url, resp.Status)
	}
	for name, s := range api.Components.SecuritySchemes {
		f["openapi security "+name] = s.Type + " " + s.Scheme
	}
	for route, methods := range api.Paths {
		for method, op := range methods {
			api.addOperation(f, "openapi "+strings.ToUpper(method)+" "+route, op)
		}
	}
}

func (api *openAPI) addOperation(f facts, name string, op operation) {
	var required []string
	for _, p := range op.Parameters {
		api.addSchema(f, name+" "+p.In+" "+p.Name, p.Schema, nil)
		if p.Required {
			required = append(required, p.Name)
		}
	}
	if request := op.RequestBody.Content["application/json"].Schema; request != nil {
		api.addSchema(f, name+" body", request, nil)
		required = append(required, request.Required...)
	}
	slices.Sort(required)
	f[name] = fmt.Sprint(op.Description, "; requires ", required)
	for code, response := range op.Responses {
		api.addSchema(f, name+" "+code, response.Content["application/json"].Schema, nil)
	}
}

// addSchema follows references. Their names are those of private Go types, and appear in no request or response.
func (api *openAPI) addSchema(f facts, name string, s *schema, parents []string) {
	switch {
	case s == nil:
	case slices.Contains(parents, s.Ref):
		f[name] = "recursive"
	case s.Ref != "":
		api.addSchema(f, name, api.Components.Schemas[path.Base(s.Ref)], append(parents, s.Ref))
	case s.Type == nil:
		f[name] = "any"
	default:
		f[name] = strings.TrimSpace(fmt.Sprint(s.Type, " ", s.Format))
		api.addSchema(f, name+"[]", s.Items, parents)
		api.addSchema(f, name+".*", s.AdditionalProperties, parents)
		for field, property := range s.Properties {
			api.addSchema(f, name+"."+field, property, parents)
		}
	}
}
