package console

import (
	"bytes"
	"compress/gzip"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/internal/incident"
)

//go:embed pages assets
var files embed.FS

// assetVersion is part of the assets' URLs, so that browsers may keep them for ever.
var assetVersion = sync.OnceValue(func() string {
	var all []byte
	names, _ := fs.Glob(files, "assets/*") // the pattern is valid
	for _, name := range names {
		content, _ := files.ReadFile(name) // it is embedded
		all = append(all, content...)
	}
	return digest(string(all))[:8]
})

func serveAsset(rc *requestContext) (rawResponse, error) {
	name := path.Join("assets", path.Base(rc.r.PathValue("file")))
	kind := map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}[path.Ext(name)]
	content, err := files.ReadFile(name)
	if err != nil {
		return nil, httpErrorf(http.StatusNotFound, "there is no such file")
	}
	return func() error {
		rc.w.Header().Set("Content-Type", kind)
		if rc.params.text("v") == assetVersion() {
			rc.w.Header().Set("Cache-Control", "max-age=31536000, immutable")
		}
		writeCompressed(rc.w, rc.r, content)
		return nil
	}, nil
}

// writeCompressed is only for assets: the size of a compressed page could reveal its secrets. An error means that the client has left.
func writeCompressed(w http.ResponseWriter, r *http.Request, content []byte) {
	w.Header().Add("Vary", "Accept-Encoding")
	if !slices.Contains(strings.Split(strings.ReplaceAll(r.Header.Get("Accept-Encoding"), " ", ""), ","), "gzip") {
		_, _ = w.Write(content)
		return
	}
	w.Header().Set("Content-Encoding", "gzip")
	compressed := gzip.NewWriter(w)
	_, _ = compressed.Write(content)
	_ = compressed.Close()
}

// templateData is the data of every template.
type templateData struct {
	Name, Ask, Assets string
	Page              string // the name of the template
	Path              string // relative to the top of the console
	Params            url.Values
	You               *principal // nil before they have signed in
	Access            *Access
	Live              string // the change token from before the page was read; empty if it is not to be fetched again
	View              any

	// These count for the navigation.
	Findings             int
	AllQueues, HasOutbox bool

	ShowsBrokers bool // with one broker, its name decides nothing

	// Outage is set while the server cannot write.
	Outage *incident.Incident

	Copy      *copyBanner // nil unless the store is a temporary copy
	Temporary bool        // see [console.isTemporary]
}

// With returns the address of this page with other parameters. An empty value removes one.
func (f templateData) With(pairs ...any) string {
	params := url.Values{}
	for name, values := range f.Params {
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

// Of returns the data for a part of the view.
func (f templateData) Of(view any) templateData {
	f.View = view
	return f
}

// templates has each page once for each depth of its path, since its links begin with a different number of "../".
var templates sync.Map

const maxPathDepth = 4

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

func (rc *requestContext) render(status int, page string, view any) error {
	t, err := templateFor(page, rc.relativeRoot())
	if err != nil {
		return err
	}
	f := templateData{
		Name: rc.Name, Ask: rc.whomToAsk(), Assets: assetVersion(), Page: page, Path: rc.r.URL.EscapedPath()[1:], Params: rc.r.URL.Query(),
		You: rc.user, Access: &rc.Access, Live: rc.changeToken, View: view, ShowsBrokers: len(rc.Brokers) > 1,
	}
	if page == "sign-in" {
		f.Path = rc.returnPath()
	}
	if rc.hasSignedIn() && status < http.StatusInternalServerError {
		addNavigationCounts(rc, &f)
		f.Outage = rc.outage
		f.Copy = rc.copyBanner()
		f.Temporary = rc.isTemporary()
	}
	var out bytes.Buffer
	if err := t.Execute(&out, f); err != nil {
		return err
	}
	rc.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	rc.w.WriteHeader(status)
	_, _ = rc.w.Write([]byte(escapeInvisible(out.String()))) // the client has left
	return nil
}

// returnPath is the page to which a person should come after signing in. Its address must fit into a small form, and into a cookie.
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

func addNavigationCounts(rc *requestContext, f *templateData) {
	if rc.storeFor(Reader).Whole() {
		f.AllQueues = true
		f.HasOutbox = rc.Outbox != nil
		f.Findings = rc.poller.countFindings()
	}
}

// escapeInvisible writes out the characters that a browser would obey or not show, such as those that turn the writing direction round.
// It is applied to whole pages, so that no template can forget it.
func escapeInvisible(text string) string {
	unseen := func(r rune) bool {
		if r < utf8.RuneSelf {
			return (r < ' ' || r == 0x7f) && r != '\n' && r != '\t' && r != '\r'
		}
		const nonJoiner, joiner = 0x200c, 0x200d // Persian and emoji need them
		return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp) && r != nonJoiner && r != joiner
	}
	if utf8.ValidString(text) && !strings.ContainsFunc(text, unseen) {
		return text
	}
	var b strings.Builder
	for _, r := range text {
		if unseen(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
