package console

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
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
	html, err := rc.renderPage(status, page, view)
	if err == nil {
		rc.writePage(status, html)
	}
	return err
}

func (rc *requestContext) writePage(status int, html string) {
	rc.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	rc.w.WriteHeader(status)
	_, _ = rc.w.Write([]byte(withFormKeys(html))) // an error means that the client has left
}

func (rc *requestContext) renderPage(status int, page string, view any) (html string, err error) {
	t, err := templateFor(page, rc.relativeRoot())
	if err != nil {
		return "", err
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
	err = t.Execute(&out, data)
	return escapeInvisible(out.String()), err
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
		data.Findings = rc.countFindings()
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

// templateFuncs are the functions that the templates in pages/ can call. Those that return template.HTML bypass the
// templates' escaping, so they put only numbers, times and escaped text into it.
var templateFuncs = template.FuncMap{
	"figure":      func(n any) string { return textfmt.Number(toInt64(n)) },
	"amount":      func(n any, noun string) string { return textfmt.Amount(toInt64(n), noun) },
	"verb":        verbFor,
	"counted":     formatCount,
	"size":        formatSize,
	"duration":    advice.FormatDuration,
	"age":         func(t time.Time) template.HTML { return timeElement(t, advice.FormatDuration(time.Since(t))) },
	"clock":       clockTime,
	"spark":       sparkline,
	"wait":        formatWait,
	"trend":       waitTrend,
	"tone":        stateTone,
	"incident":    incidentText,
	"replicaTone": replicaTone,
	"peak":        sparklinePeak,
	"chart":       newBarChart,
	"progress":    progressSegments,
	"differ":      splitAtDifference,
	"stateName":   func(name any) string { return advice.StateName(fmt.Sprint(name)) },
	"stageName":   advice.StageName,
	"words":       func(name any) string { return strings.ReplaceAll(fmt.Sprint(name), "_", " ") },
	"reason":      reasonLabel,
	"ordinal":     ordinal,
	"capital":     func(text any) string { return capitalize(fmt.Sprint(text)) },
	"excerpt":     fingerprint.Excerpt,
	"short":       truncate,
	"brief":       fingerprint.ShortTitle,
	"place":       fingerprint.Place,
	"zoned":       withTimeElements,
	"release":     advice.KnownRelease,
	"join":        strings.Join,
	"begins":      strings.HasPrefix,
	"largest":     textfmt.LargestFirst[string],
	"states":      failures.States,
	"where": func(f failures.Filter, field string, value any) failures.Filter {
		return f.And(field, fmt.Sprint(value))
	},
	"without":  withoutPart,
	"word":     textfmt.ShellWord,
	"operands": func(f failures.Filter) string { return textfmt.ShellOperands(filter.Operands(f.Parts())...) },
	"fate":     func(p *failures.Plan, s failures.State) int64 { return p.Fates[s] },
	"hints": func() []string {
		return []string{"since:15m", "since:2h", "since:1d", "reason:exhausted", "reason:malformed", "queue:", "release:", "host:", "type:"}
	},
	"auditFlags": func() []string { return []string{"actor", "since", "plan", "group"} },
	"plus":       func(a, b int) int { return a + b },
}

// reasonLabels spell out the reasons whose names do not explain themselves.
var reasonLabels = map[broker.Reason]string{
	broker.ReasonExhausted:     "retries exhausted",
	broker.ReasonLapsExhausted: "holds exhausted",
	broker.ReasonVerdict:       "rejected by the handler",
	broker.ReasonHalfDone:      broker.HalfDoneType,
	"dead_lettered":            "dead-lettered",
}

func reasonLabel(reason string) string {
	return cmp.Or(reasonLabels[broker.Reason(reason)], strings.ReplaceAll(reason, "_", " "))
}

// ordinal returns "1st", "2nd" and so on, and is correct up to 20. Pages use it to number the varying parts of an
// error, of which there are fewer.
func ordinal(n int) string {
	return fmt.Sprint(n) + cmp.Or(map[int]string{1: "st", 2: "nd", 3: "rd"}[n], "th")
}

// verbFor returns the form of a word that agrees with the number n.
func verbFor(n any, one, many string) string {
	if toInt64(n) == 1 {
		return one
	}
	return many
}

// toInt64 lets a template pass an int or an int64. Anything else is 0.
func toInt64(n any) int64 {
	if small, ok := n.(int); ok {
		return int64(small)
	}
	large, _ := n.(int64)
	return large
}

func formatCount(c failures.Count) string {
	if c.More {
		return "at least " + textfmt.Number(c.N)
	}
	return textfmt.Number(c.N)
}

func capitalize(text string) string {
	first, n := utf8.DecodeRuneInString(text)
	if n == 0 {
		return ""
	}
	return string(unicode.ToUpper(first)) + text[n:]
}

// truncate cuts a text that has more than maxBytes, and ends it with an ellipsis.
func truncate(maxBytes int, text string) string {
	if len(text) <= maxBytes {
		return text
	}
	return broker.CutText(text, maxBytes-1) + "…"
}

func formatSize(n int) string {
	switch {
	case n < 1000:
		return fmt.Sprintf("%d B", n)
	case n < 1e6:
		return fmt.Sprintf("%.1f KB", float64(n)/1e3)
	}
	return fmt.Sprintf("%.1f MB", float64(n)/1e6)
}

// splitAtDifference lets a list highlight where its errors differ. It cuts text into three parts: the first words,
// which all errors of the list share, the words that differ, and the last words, which all share again.
func splitAtDifference(text string, among []failures.Summary) [3]string {
	words := strings.SplitAfter(text, " ")
	sharedPrefix, sharedSuffix := len(words), len(words)
	for i := range among {
		other := strings.SplitAfter(among[i].Error, " ")
		sameAtStart, sameAtEnd := 0, 0
		for sameAtStart < min(len(words), len(other)) && words[sameAtStart] == other[sameAtStart] {
			sameAtStart++
		}
		for sameAtEnd < min(len(words), len(other)) && words[len(words)-1-sameAtEnd] == other[len(other)-1-sameAtEnd] {
			sameAtEnd++
		}
		sharedPrefix = min(sharedPrefix, sameAtStart)
		sharedSuffix = min(sharedSuffix, sameAtEnd)
	}
	if sharedPrefix+sharedSuffix >= len(words) { // no word of its own is left
		return [3]string{"", text, ""}
	}
	suffixAt := len(words) - sharedSuffix
	return [3]string{
		strings.Join(words[:sharedPrefix], ""),
		strings.Join(words[sharedPrefix:suffixAt], ""),
		strings.Join(words[suffixAt:], ""),
	}
}

// timeElement returns a <time> element that shows text, with the exact time in its title. If text is a time of day, the
// page's script rewrites it in the browser's zone.
func timeElement(t time.Time, text string) template.HTML {
	if t.IsZero() {
		return ""
	}
	t = t.UTC()
	return template.HTML(fmt.Sprintf(`<time datetime="%s" title="%s">%s</time>`, t.Format(time.RFC3339), t.Format("2 Jan 2006, 15:04:05 UTC"), text))
}

// clockTime shows the time of day, and also the date unless the time is close to now.
func clockTime(t time.Time) template.HTML {
	if time.Since(t).Abs() < 20*time.Hour {
		return timeElement(t, t.UTC().Format(time.TimeOnly))
	}
	return timeElement(t, t.UTC().Format("2 Jan 15:04"))
}

// timeInSentence matches a time in one of Holdfast's own sentences, such as a warning. Those have UTC, because
// terminals and webhooks get them too.
var timeInSentence = regexp.MustCompile(`(?:\d{4}-\d\d-\d\d |\d\d? [A-Z][a-z]{2} )?\d\d:\d\d(?::\d\d)? UTC`)

// withTimeElements escapes a sentence, and turns its times into elements that the script can show in the browser's
// zone. A time without a day or a year gets the present one.
func withTimeElements(sentence string) template.HTML {
	now := time.Now().UTC()
	today := now.Format(time.DateOnly) + " "
	// For each layout, the prefix that completes a time: today's date for a time of day, or this year for a day and a
	// month.
	prefixByLayout := map[string]string{time.DateTime: today, "2006-01-02 15:04": today, "2006 2 Jan 15:04": now.Format("2006 ")}
	return template.HTML(timeInSentence.ReplaceAllStringFunc(template.HTMLEscapeString(sentence), func(match string) string {
		text := strings.TrimSuffix(match, " UTC")
		for layout, prefix := range prefixByLayout {
			if at, err := time.Parse(layout, prefix+text); err == nil {
				return string(timeElement(at, text))
			}
		}
		return match // a time with a full date is a filter's bound, which must stay as it is written
	}))
}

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

var assetTypes = map[string]string{
	".css": "text/css; charset=utf-8",
	".js":  "text/javascript; charset=utf-8",
	".svg": "image/svg+xml",
}

// serveAsset sends an embedded file. The browser may cache it only if the parameter "v" has the current [assetVersion].
func serveAsset(rc *requestContext) (rawResponse, error) {
	name := path.Join("assets", path.Base(rc.r.PathValue("file")))
	content, err := files.ReadFile(name)
	if err != nil {
		return nil, httpErrorf(http.StatusNotFound, "there is no such file")
	}
	return func() error {
		rc.w.Header().Set("Content-Type", assetTypes[path.Ext(name)])
		if rc.params.text("v") == assetVersion() {
			rc.w.Header().Set("Cache-Control", "max-age=31536000, immutable")
		}
		writeCompressed(rc.w, rc.r, content)
		return nil
	}, nil
}

// writeCompressed uses gzip if the client accepts it. Do not use it for pages: the size of a compressed page could
// reveal the secrets in it. It ignores errors, which mean that the client has left.
func writeCompressed(w http.ResponseWriter, r *http.Request, content []byte) {
	w.Header().Add("Vary", "Accept-Encoding")
	accepted := strings.Split(strings.ReplaceAll(r.Header.Get("Accept-Encoding"), " ", ""), ",")
	if !slices.Contains(accepted, "gzip") {
		_, _ = w.Write(content)
		return
	}
	w.Header().Set("Content-Encoding", "gzip")
	compressed := gzip.NewWriter(w)
	_, _ = compressed.Write(content)
	_ = compressed.Close()
}
