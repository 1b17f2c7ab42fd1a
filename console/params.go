package console

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// params reads the parameters of a request. Its methods return no error: they return a zero value, and record the error
// in err. [requestContext.handle] reports that after the handler has run, so a handler that changes something must
// check err first.
type params struct {
	form      url.Values
	pathValue func(name string) string
	err       error // of the first parameter that could not be read
}

// readForm returns the query of a GET, and the query and the body of a POST. The body is a form, or a JSON object whose
// values are strings, numbers, booleans or lists of them. maxBytes is only for the error's text.
func readForm(r *http.Request, maxBytes int64) (url.Values, error) {
	contentType := r.Header.Get("Content-Type")
	if r.Method != http.MethodPost {
		return url.ParseQuery(r.URL.RawQuery)
	}
	if r.ContentLength == 0 || strings.HasPrefix(contentType, "application/x-www-form-urlencoded") {
		err := r.ParseForm()
		return r.Form, err
	}
	var object map[string]any
	body := json.NewDecoder(r.Body)
	body.UseNumber()
	if body.Decode(&object) != nil {
		return nil, fmt.Errorf("send a form or a JSON object of at most %d bytes", maxBytes)
	}
	form := r.URL.Query()
	for name, value := range object {
		list, isList := value.([]any)
		if !isList {
			list = []any{value}
		} else if len(list) == 0 && name == "number" {
			// "number" lists the messages to replay or discard. A script whose search has found none would send an
			// empty list. If that were ignored, the request would take all that its filter matches.
			return nil, errors.New("number is an empty list")
		}
		for _, one := range list {
			switch one.(type) {
			case string, bool, json.Number:
				form.Add(name, fmt.Sprint(one))
			default:
				return nil, fmt.Errorf("%.60q must be a text, a number, true or false", name)
			}
		}
	}
	return form, nil
}

func (p *params) text(name string) string { return p.form.Get(name) }

// filter returns the parameter q: a search in the store's filter language, such as "queue:orders since:2h".
func (p *params) filter() failures.Filter {
	return failures.Filter(strings.TrimSpace(p.text("q")))
}

// parseParam reads a wildcard of the path, or else a parameter. A missing one is zero. If parse fails, it sets p.err.
// want describes a valid value for that error, as in "a whole number".
func parseParam[T any](p *params, name, want string, parse func(string) (T, error)) (value T) {
	text := cmp.Or(p.pathValue(name), strings.TrimSpace(p.text(name)))
	if text == "" {
		return value
	}
	value, err := parse(text)
	if err != nil {
		p.err = cmp.Or(p.err, httpErrorf(http.StatusBadRequest, "%s must be %s, not %.60q", name, want, text))
	}
	return value
}

// number reads a whole number that is not negative. It must be below 2^62, so it fits an int64 with room to add to it.
func (p *params) number(name string) int64 {
	bits := 62
	if name == "plan" { // a plan's id is a 32-bit integer in the database
		bits = 31
	}
	parse := func(text string) (uint64, error) { return strconv.ParseUint(text, 10, bits) }
	return int64(parseParam(p, name, "a whole number", parse))
}

func (p *params) flag(name string) bool {
	return parseParam(p, name, "true or false", strconv.ParseBool)
}

func (p *params) rate() float64 {
	return parseParam(p, "rate", "a number of messages a second", func(text string) (float64, error) { return strconv.ParseFloat(text, 64) })
}

const maxPageSize = 1000

func (p *params) paging() failures.Paging {
	size := parseParam(p, "size", fmt.Sprint("1 to ", maxPageSize), func(text string) (int, error) {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > maxPageSize {
			return 0, strconv.ErrRange
		}
		return n, nil
	})
	return failures.Paging{From: p.number("from"), Size: size}
}

// source returns the source queue that the parameters "broker" and "queue" name.
func (p *params) source() incident.Source {
	return incident.Source{Broker: p.text("broker"), Queue: p.text("queue")}
}
