package console

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This file turns a handler's result into HTML. It has the templates, the functions that they call, and the static
// files.

//go:embed pages assets
var files embed.FS

// templateData is the data of every template.
type templateData struct {
	Name, Ask, Assets string     // the console's name; whom to ask for a role; the assetVersion
	Page              string     // the name of the template
	Path              string     // of this page, relative to the top of the console
	Params            url.Values // the query of this page
	You               *principal // the user; nil before they have signed in
	Access            *Access
	ChangeToken       string // the token of the changeNotifier; empty if the browser should not update the page
	View              any    // the handler's result

	// These are for the navigation: the number of the doctor's findings, whether the user sees all queues, and whether
	// there is an outbox to link to.
	Findings             int
	AllQueues, HasOutbox bool

	ShowsBrokers bool // there are several brokers, so pages name the broker of a queue

	// CannotWrite is set while the server in this process cannot write to its database.
	CannotWrite *incident.Incident

	Copy      *copyBanner // nil unless the store is a temporary copy
	Temporary bool        // nothing outlasts that copy: see [console.isTemporary]
}

// With returns the URL of this page with some parameters changed. It takes names and values in turn. A value that is
// empty or 0 removes its parameter.
func (d templateData) With(pairs ...any) string {
	params := url.Values{}
	for name, values := range d.Params {
		params[name] = values
	}
	for i := 0; i < len(pairs); i += 2 {
		name, value := fmt.Sprint(pairs[i]), fmt.Sprint(pairs[i+1])
		params.Set(name, value)
		if value == "" || value == "0" {
			params.Del(name)
		}
	}
	return "?" + params.Encode()
}

// WithView returns the same data with another View, for a template that shows a part of the page.
func (d templateData) WithView(view any) templateData {
	d.View = view
	return d
}

// templates caches the parsed templates by page and root. Links are relative, so they begin with a different number of
// "../" for each depth of the URL, and a page is parsed once for each depth.
var templates sync.Map

// maxPathDepth bounds that cache. An unknown path of any depth gets the error page, so the depths have no other limit.
// A deeper path gets its error as plain text.
const maxPathDepth = 4

// templateFor returns the template of a page, whose links begin with root: see [requestContext.relativeRoot].
func templateFor(page, root string) (*template.Template, error) {
	if t, ok := templates.Load([2]string{page, root}); ok {
		return t.(*template.Template), nil
	}
	if strings.Count(root, "../") > maxPathDepth {
		return nil, errors.New("no page is that deep")
	}
	ownParts, _ := fs.Glob(files, "pages/"+page+"/*.html") // the pattern is valid
	t, err := template.New("frame.html").Funcs(templateFuncs).Funcs(template.FuncMap{"root": func() string { return root }}).
		ParseFS(files, append([]string{"pages/frame.html", "pages/parts/*.html", "pages/" + page + ".html"}, ownParts...)...)
	if err == nil {
		templates.Store([2]string{page, root}, t)
	}
	return t, err
}

// render writes a page that shows view. It writes nothing if the template fails.
func (rc *requestContext) render(status int, page string, view any) error {
	t, err := templateFor(page, rc.relativeRoot())
	if err != nil {
		return err
	}
	data := templateData{
		Name: rc.Name, Ask: rc.whomToAsk(), Assets: assetVersion(),
		Page: page, Path: rc.r.URL.EscapedPath()[1:], Params: rc.r.URL.Query(),
		You: rc.user, Access: &rc.Access, ChangeToken: rc.changeToken, View: view, ShowsBrokers: len(rc.Brokers) > 1,
	}
	if page == "sign-in" {
		data.Path = rc.returnPath()
	}
	if rc.hasAnyRole() && status < http.StatusInternalServerError {
		addNavigation(rc, &data)
		data.CannotWrite = rc.cannotWrite
		data.Copy = rc.copyBanner()
		data.Temporary = rc.isTemporary()
	}
	var out bytes.Buffer
	if err := t.Execute(&out, data); err != nil {
		return err
	}
	rc.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	rc.w.WriteHeader(status)
	_, _ = rc.w.Write([]byte(escapeInvisible(out.String()))) // an error means that the client has left
	return nil
}

// returnPath returns the page that a user should get after signing in: the requested one, or else the one in the
// parameter "back". It drops a long URL, because that must fit into a small form, and into a cookie.
func (rc *requestContext) returnPath() string {
	const longest = 2000
	page := rc.r.URL.RequestURI()[1:]
	if rc.r.Method != http.MethodGet || strings.HasPrefix(rc.r.URL.Path, "/sign") {
		page = rc.params.text("back")
	}
	if len(page) > longest {
		return ""
	}
	return page
}

func addNavigation(rc *requestContext, data *templateData) {
	if rc.storeFor(Reader).Whole() {
		data.AllQueues = true
		data.HasOutbox = rc.Outbox != nil
		data.Findings = rc.poller.countFindings()
	}
}

// escapeInvisible writes characters as \uXXXX if a browser would obey them or not show them, such as those that reverse
// the direction of text. It is applied to whole pages, so that no template can forget it.
func escapeInvisible(text string) string {
	isInvisible := func(r rune) bool {
		if r < utf8.RuneSelf {
			isControl := r < ' ' || r == 0x7f
			return isControl && r != '\n' && r != '\t' && r != '\r'
		}
		const nonJoiner, joiner = 0x200c, 0x200d // Persian and emoji need them
		return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp) && r != nonJoiner && r != joiner
	}
	if utf8.ValidString(text) && !strings.ContainsFunc(text, isInvisible) {
		return text
	}
	var b strings.Builder
	for _, r := range text {
		if isInvisible(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
