package console

import (
	"cmp"
	"net/http"
	"reflect"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
)

// route is one thing that can be asked of the console. The table of routes makes the mux, the checks of roles, the OpenAPI
// document and the table in docs/console.md.
type route struct {
	method, path string
	summary      string
	params       []string // explained in parameters

	// role is the least that a person needs. The route sees only the queues for which the person has it. With whole, these
	// must be all queues.
	role  Role
	whole bool

	forPeople, forPrograms bool
	page                   string // the template that shows the result
	result                 reflect.Type
	run                    func(*visit) (any, error)
}

const apiPrefix = "api/v1/"

func (r route) apiPath() string { return apiPrefix + cmp.Or(r.path, "overview") }

// live reports whether the browser keeps the page up to date. Forms stay as they are.
func (r route) live() bool { return r.page != "" && r.forPrograms && r.method == http.MethodGet }

// maxBody bounds a request. Reading one may take sixty times its size in memory, so only operators may send much.
func (r route) maxBody() int64 {
	if r.role < Operator {
		return 16 << 10
	}
	return 8 * failures.MaxEdit // the longest edit, with each byte escaped
}

func newRoute[T any](pattern string, role Role, run func(*visit) (T, error), summary string, params ...string) route {
	method, path, _ := strings.Cut(pattern, " /")
	return route{
		method: method, path: path, summary: summary, params: params, role: role, forPeople: true, forPrograms: true,
		result: reflect.TypeFor[T](), run: func(v *visit) (any, error) { return run(v) },
	}
}

func (r route) shows(page string) route { r.page = page; return r }
func (r route) allQueues() route        { r.whole = true; return r }
func (r route) noAPI() route            { r.forPrograms = false; return r }
func (r route) onlyAPI() route          { r.forPeople = false; return r }

func routes() []route {
	list, planned := []string{"q", "upto", "from"}, []string{"kind", "q", "number", "why", "rate", "limit", "malformed", "accept_origin", "no_trial", "to_queue", "retry_permitted"}
	return []route{
		newRoute("GET /", Reader, showOverview, "What is wrong, since when, and what you can do").shows("overview"),
		newRoute("GET /failures", Reader, showFailures, "The groups of the messages that match", "q").shows("failures"),
		newRoute("GET /failures/{group}", Reader, showFailure, "One group, with its messages and its history", list...).shows("failure"),
		newRoute("POST /failures/{group}/notes", Operator, annotate, "Change the notes of a group", "owner", "note", "link", "resolved", "mute", "why"),
		newRoute("POST /failures/{group}/join", Operator, join, "Show a group as part of another", "to", "why"),
		newRoute("POST /failures/{group}/part", Operator, part, "Undo a join", "why"),
		newRoute("POST /failures/{group}/split", Operator, split, "Give each value behind one # a group of its own", "blank", "why"),

		newRoute("GET /find", Reader, find, "Search all states, and open the message if there is only one", "q").noAPI(),
		newRoute("GET /messages", Reader, showMessages, "The messages that match, newest first", list...).shows("messages"),
		newRoute("GET /messages/{number}", Reader, showMessage, "One message; operators also get its headers and body", "raw").shows("message"),
		newRoute("GET /messages/{number}/body", Operator, saveBody, "The body as a file, without hidden values"),
		newRoute("POST /messages/{number}/reveal", Operator, reveal, "One message with its hidden values; this is logged", "why").shows("message"),
		newRoute("GET /messages/{number}/edit", Operator, showEditor, "The form for an edit").shows("edit").noAPI(),
		newRoute("POST /messages/{number}/edit", Operator, revealEditor, "That form with hidden values; this is logged", "why").shows("edit").noAPI(),
		newRoute("POST /messages/{number}/plan", Operator, planEdit, "Make a plan that replays a message with changes", "body", "key", "set", "remove", "accept_origin", "why", "retry_permitted"),
		newRoute("POST /export", Admin, export, "The messages that match as JSON lines, without hidden values; this is logged", "q", "why"),

		newRoute("GET /plans", Reader, showPlans, "The plans, newest first", "from").shows("plans"),
		newRoute("GET /plans/new", Operator, showDraft, "The form for a plan", "kind", "q", "number", "ticked").shows("draft").noAPI(),
		newRoute("POST /plans", Operator, makePlan, "Make a plan; it does nothing until it is started", planned...),
		newRoute("GET /plans/{plan}", Reader, showPlan, "One plan, and what became of its messages", "all", "from").shows("plan"),
		newRoute("POST /plans/{plan}/start", Operator, startPlan, "Start or continue a plan", "why"),
		newRoute("POST /plans/{plan}/approve", Operator, approvePlan, "Approve somebody else's plan, which starts it", "hash", "why"),
		newRoute("POST /plans/{plan}/pause", Operator, pausePlan, "Pause a plan", "why"),
		newRoute("POST /plans/{plan}/cancel", Operator, cancelPlan, "Cancel a plan", "why"),
		newRoute("POST /plans/{plan}/rate", Operator, setRate, "Change the rate of a plan", "rate", "why"),
		newRoute("POST /plans/{plan}/undo", Operator, undoPlan, "Undo a discard", "why"),

		newRoute("GET /queues", Reader, showQueues, "The queues, their consumers and their failures").shows("queues"),
		newRoute("GET /outages", Reader, showOutages, "Held messages, and queues that nobody consumes").shows("outages"),
		newRoute("POST /outages/resume", Operator, resume, "End a hold early", "broker", "queue", "why"),
		newRoute("GET /outbox", Reader, showOutbox, "The outbox, and the messages that are set aside").shows("outbox").allQueues(),
		newRoute("POST /outbox/rearm", Operator, rearm, "Publish failed rows of the outbox again", "row", "why").allQueues(),
		newRoute("GET /doctor", Reader, showFindings, "The doctor's findings, and the map of the queues", "queue").shows("findings").allQueues(),
		newRoute("GET /audit", Reader, showAudit, "Who did what, and why", "actor", "since", "plan", "group", "from").shows("audit"),
		newRoute("GET /audit.jsonl", Reader, saveAudit, "The same as a file of JSON lines", "actor", "since", "plan", "group"),

		newRoute("GET /permissions", signedIn, showPermissions, "Who you are and what you may do; admins also get the sessions").shows("permissions"),
		newRoute("POST /end-session", Admin, endSession, "Sign somebody out", "session", "why").allQueues(),
		newRoute("GET /events", Reader, stream, "Server-sent events that say when something has changed"),
		newRoute("GET /openapi.json", signedIn, describeAPI, "This API as an OpenAPI document").onlyAPI(),
		newRoute("POST /sign-in", anyone, signIn, "Sign in with a token", "token", "back").noAPI(),
		newRoute("GET /sign-in", anyone, beginOIDC, "Sign in with OpenID Connect", "back").noAPI(),
		newRoute("GET /signed-in", anyone, finishOIDC, "Where the OpenID provider sends people back").noAPI(),
		newRoute("POST /sign-out", anyone, signOut, "End your session").noAPI(),
		newRoute("GET /assets/{file}", anyone, asset, "The style sheet, the script and the icon").noAPI(),
	}
}

var nowhere = newRoute("GET /", signedIn, func(*visit) (done, error) {
	return done{}, refuse(http.StatusNotFound, "there is no such page")
}, "")
