package console

import (
	"cmp"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// route is one endpoint of the console. The mux, the checks of roles, the OpenAPI document and the table in
// docs/reference/api.md are all made from the table of routes.
type route struct {
	method, path string   // the path has no leading slash
	summary      string   // for the OpenAPI document and the page of permissions
	params       []string // those that the API accepts; [parameterSpecs] describes each

	// role is the lowest that a user needs. The handler's store has only the queues for which the user has that role.
	// With needsAllQueues, the user must have it for all queues.
	role Role

	needsAllQueues bool

	// takesReport marks the route to which consumers report. It admits the role [Reporter]. Its handler reads the body
	// itself, because newer consumers may add fields that the check of parameters would refuse.
	takesReport bool

	// acts says whether a POST with these parameters changes something, and so must not run twice. If it is nil, all do.
	acts func(*params) bool

	servesHTML, servesAPI bool                               // whether it exists at its own path, and under apiPrefix
	page                  string                             // the template that shows the result
	result                reflect.Type                       // the type that run returns
	run                   func(*requestContext) (any, error) // the handler
}

// apiPrefix is where the routes answer with JSON.
//
// An error is `{"error": "…", "status": 409}`, and an unknown parameter is an error too. If you repeat an action within
// 24 hours with the same `Idempotency-Key` and the same parameters, it does nothing and returns the first result.
//
// Lists come in pages. If an answer has `next`, pass it as `from` to get the following page. Groups are ordered by
// size, so one that grows or shrinks between two pages may be repeated or missed. The counts of a list cover the stored
// messages. Only `all.failed` includes the held ones, and it is -1 if that number is unknown.
//
// A console without a failure store also has `GET copy`, `POST copy/refresh` and `POST queue/read`.
const apiPrefix = "api/v1/"

func (r route) apiPath() string { return apiPrefix + cmp.Or(r.path, "overview") }

// isOpenToAllLocalUsers reports whether a console without a login runs the route for a user whom it does not admit.
// Their consumers ask whether they are paused. And the owner's browser is such a user until it has followed its link.
func (r route) isOpenToAllLocalUsers() bool {
	return r.takesReport || r.role == anyone && r.method == http.MethodGet
}

// autoRefreshes reports whether the browser keeps the page up to date. Forms stay as they are.
func (r route) autoRefreshes() bool { return r.page != "" && r.servesAPI && r.method == http.MethodGet }

// maxBody returns the most bytes that a request's body may have. Parsing a body may take sixty times its size in
// memory, so only the routes for operators and admins accept a large one.
func (r route) maxBody() int64 {
	if r.role < Operator {
		return 16 << 10
	}
	return 8 * failures.MaxEdit // the longest edit, with each byte escaped
}

// newRoute returns a route that serves both a browser and the API. pattern is a method and a path, as in "GET /plans".
// The methods below adjust the route, as do [route.stoppable], [route.atOneMoment] and [route.inOneSnapshot].
func newRoute[T any](pattern string, role Role, run func(*requestContext) (T, error), summary string, params ...string) route {
	method, path, _ := strings.Cut(pattern, " /")
	return route{
		method: method, path: path, summary: summary, params: params, role: role, servesHTML: true, servesAPI: true,
		result: reflect.TypeFor[T](), run: func(rc *requestContext) (any, error) { return run(rc) },
	}
}

func (r route) withPage(page string) route { r.page = page; return r }
func (r route) requireAllQueues() route    { r.needsAllQueues = true; return r }
func (r route) forReports() route          { r.takesReport = true; return r.onlyAPI() }
func (r route) onlyHTML() route            { r.servesAPI = false; return r }
func (r route) onlyAPI() route             { r.servesHTML = false; return r }

func routes() []route { return slices.Concat(messageRoutes(), queueRoutes(), siteRoutes()) }

func messageRoutes() []route {
	listParams := []string{"q", "upto", "from", "size", "columns", "whole", "exact", "fields", "unstored"}
	planOptions := []string{
		"why", "rate", "malformed", "accept_origin", "no_trial", "to_queue", "retry_permitted", "accept_risk",
		"patience", "leave_doubtful", "refuse_key", "expiration",
	}
	planParams := append([]string{"kind", "q", "number", "limit", "change", "include_held", "accept_wrappers"}, planOptions...)
	editParams := append([]string{"body", "key", "set", "remove"}, planOptions...)
	return []route{
		newRoute("GET /", Reader, showOverview, "What is wrong, since when, and what you can do").withPage("overview").atOneMoment(),
		newRoute("GET /status", Reader, showStatus, "The store's counters, queues and open plans").onlyAPI(),
		newRoute("GET /failures", Reader, showGroups, "The groups of the messages that match", "q", "from", "size", "unstored").withPage("failures").atOneMoment().stoppable(),
		newRoute("GET /failures.csv", Reader, groupsCSV, "All those groups as CSV", "q", "unstored").stoppable(),
		newRoute("GET /failures/{group}", Reader, showGroup, "One group, with its messages and its history", listParams...).withPage("failure").inOneSnapshot().stoppable(),
		newRoute("POST /failures/{group}/notes", Operator, annotateGroup, "Change the notes of a group", "owner", "note", "previous_note", "link", "resolved", "mute", "team", "why"),
		newRoute("POST /failures/{group}/join", Operator, joinGroup, "Show a group as part of another", "to", "why"),
		newRoute("POST /failures/{group}/part", Operator, unjoinGroup, "Undo a join", "why"),
		newRoute("POST /failures/{group}/split", Operator, splitGroup, "Give each value behind one #, or of a field, a group of its own", "blank", "field", "why"),

		newRoute("GET /find", Reader, quickSearch, "Search all states, and open the message if there is only one", "q").stoppable().onlyHTML(),
		newRoute("GET /messages", Reader, showMessages, "The messages that match, newest first", listParams...).withPage("messages").stoppable(),
		newRoute("GET /messages.csv", Reader, messagesCSV, "All those messages as CSV, without hidden values", "q", "columns", "unstored").stoppable(),
		newRoute("GET /drained", Operator, streamDrained, "For the command: the messages that serve has stored from a queue, without hidden values", "broker", "queue").onlyAPI(),
		newRoute("GET /search", Reader, showSearch, "How far your running request with this filter has got", "q").onlyAPI(),
		newRoute("POST /search/stop", Reader, stopSearch, "Stop your running requests with this filter", "q").onlyAPI(),
		newRoute("GET /messages/{number}", Reader, showMessage, "One message; operators also get its headers and body", "raw", "typed", "bytes").withPage("message").inOneSnapshot(),
		newRoute("GET /messages/{number}/body", Operator, downloadBody, "The body as a file, without hidden values"),
		newRoute("POST /messages/{number}/reveal", Operator, revealMessage, "One message with its hidden values; this is logged", "why").withPage("message").onlyReads(),
		newRoute("POST /messages/{number}/original", Operator, fetchOriginal, "For the command: one whole message; this is logged if it has hidden values", "why").onlyAPI(),
		newRoute("GET /held/{held}", Reader, showMessage, "One held message, which serve reads from its hold", "broker", "queue", "raw", "typed", "bytes").withPage("message"),
		newRoute("GET /held/{held}/body", Operator, downloadBody, "Its body as a file, without hidden values", "broker", "queue"),
		newRoute("POST /held/{held}/reveal", Operator, revealMessage, "One held message with its hidden values; this is logged", "broker", "queue", "why").withPage("message").onlyReads(),
		newRoute("GET /messages/{number}/edit", Operator, showEditor, "The form for an edit").withPage("edit").onlyHTML(),
		newRoute("POST /messages/{number}/edit", Operator, revealEditor, "That form with hidden values; this is logged", "why").withPage("edit").onlyHTML().onlyReads(),
		newRoute("POST /messages/{number}/plan", Operator, planEdit, "Make a plan that replays a message with changes", editParams...),
		newRoute("POST /export", Admin, exportMessages, "The messages that match as JSON lines; hidden values need without_hidden; this is logged", "q", "without_hidden", "why").stoppable().onlyReads(),
		newRoute("POST /restore/declare", Admin, declareRestore, "Record a restore: stop the plans, and end all sessions and personal tokens", "why").requireAllQueues(),
		newRoute("POST /restore/dismiss", Admin, dismissRestore, "End the warning of a restore", "why").requireAllQueues(),
		newRoute("GET /erase", Admin, showErase, "The form for an erasure").withPage("erase").requireAllQueues().onlyHTML(),
		newRoute("POST /erase", Admin, eraseValue, "Preview or erase the data of one customer",
			"value", "field", "accept_missing_field", "also", "keep", "confirm", "hash", "why").withPage("erase").requireAllQueues().onlyReadsWithout("confirm"),

		newRoute("GET /plans", Reader, showPlans, "The plans, newest first", "from", "size").withPage("plans"),
		newRoute("GET /plans.csv", Reader, plansCSV, "All plans as CSV"),
		newRoute("GET /plans/new", Operator, showDraft, "The form for a plan", "kind", "q", "number", "ticked", "malformed").withPage("draft").stoppable().onlyHTML(),
		newRoute("POST /plans", Operator, makePlan, "Make a plan; it does nothing until it is started", planParams...).stoppable(),
		newRoute("POST /plans/dry-run", Operator, requestReader(filterRequest).dryRun, "What such a plan would do; it changes nothing", planParams...).stoppable().onlyAPI(),
		newRoute("POST /messages/{number}/dry-run", Operator, requestReader(editRequest).dryRun, "The same for a message with changes", editParams...).onlyAPI(),
		newRoute("GET /plans/{plan}", Reader, showPlan, "One plan, and what became of its messages", "all", "from", "size").withPage("plan"),
		newRoute("GET /plans/{plan}/messages.csv", Reader, planItemsCSV, "What became of its messages, as CSV", "all"),
		newRoute("GET /plans/{plan}/body", Operator, showPlanBody, "The body of its edit or answer, without hidden values").onlyAPI(),
		newRoute("GET /plans/{plan}/superseded", Operator, showSuperseded, "How many Kafka records a replay that has not started would leave as superseded").onlyAPI(),
		newRoute("POST /plans/{plan}/start", Operator, startPlan, "Start or continue a plan; no_trial continues a stopped replay despite failures", "why", "no_trial", "accept_overflow", "accept_risk"),
		newRoute("POST /plans/{plan}/after-release", Operator, startAfterRelease, "Start a replay after the next release of its consumer", "why", "accept_overflow", "accept_risk"),
		newRoute("POST /plans/{plan}/keep-trying", Operator, keepTrying, "Start a replay that repeats its trial, and takes later failures too",
			"why", "for", "tries", "interval", "after_release", "accept_overflow", "accept_risk"),
		newRoute("POST /releases", Operator, announceRelease, "Tell scheduled plans that a release is deployed", "queue", "release", "broker", "why"),
		newRoute("POST /plans/{plan}/approve", Operator, approvePlan, "Approve somebody else's plan, which starts it", "hash", "why"),
		newRoute("POST /plans/{plan}/edit", Operator, replaceEditPlan, "Cancel a replay, and plan its unsent and failed messages with other changes", "change", "why"),
		newRoute("POST /plans/{plan}/pause", Operator, pausePlan, "Pause a plan", "why"),
		newRoute("POST /plans/{plan}/cancel", Operator, cancelPlan, "Cancel a plan", "why"),
		newRoute("POST /plans/{plan}/rate", Operator, setRate, "Change the rate of a plan", "rate", "why"),
		newRoute("POST /plans/{plan}/undo", Operator, undoPlan, "Undo a discard", "why"),
	}
}

func queueRoutes() []route {
	return []route{
		newRoute("GET /queues", Reader, showQueues, "The queues, their consumers and their failures").withPage("queues").atOneMoment(),
		newRoute("GET /queues.csv", Reader, queuesCSV, "All queues as CSV").atOneMoment(),
		newRoute("GET /queue", Reader, showQueue, "One queue: its state, its replicas and its history", "broker", "queue", "hours").withPage("queue").atOneMoment(),
		newRoute("POST /queue/pause", Operator, steerQueue(queuestate.Pause), "Pause the consumers of a queue", "broker", "queue", "why", "accept_risk"),
		newRoute("POST /queue/resume", Operator, steerQueue(queuestate.Resume), "End that pause", "broker", "queue", "why"),
		newRoute("POST /queue/limit", Operator, steerQueue(queuestate.Limit), "Limit the rate of all its consumers together", "broker", "queue", "rate", "why"),
		newRoute("POST /queue/pass-brake", Operator, steerQueue(queuestate.PassBrake), "Let its failing messages pass the brake for a while", "broker", "queue", "duration", "why"),
		newRoute("POST /queue/mute", Operator, steerQueue(queuestate.Mute), "Name the states that are normal for a queue", "broker", "queue", "state", "why"),
		newRoute("POST /queue/accept", Operator, steerQueue(queuestate.Accept), "Accept the wait of its last alarm as normal", "broker", "queue", "why"),
		newRoute("POST /queue/max-wait", Operator, steerQueue(queuestate.MaxWait), "Set how long its messages may wait", "broker", "queue", "duration", "why"),
		newRoute("POST /queue/unwatch", Operator, steerQueue(queuestate.Unwatch), "Stop watching a queue, which ends its alert", "broker", "queue", "why"),
		newRoute("POST /queue/watch", Operator, steerQueue(queuestate.Watch), "Watch it again", "broker", "queue", "why"),
		newRoute("POST /queue/take", Operator, steerQueue(queuestate.Take), "Say that you look after its incident", "broker", "queue", "why"),
		newRoute("POST /queue/snooze", Operator, steerQueue(queuestate.Snooze), "Announce nothing of its incident for a while", "broker", "queue", "duration", "why"),
		newRoute("POST /queue/suspects", Operator, findSuspects, "Find the message that blocks another library's consumer; this parks nothing",
			"broker", "queue", "suspect", "message_id", "q", "observe", "wait", "side_effects", "accept_risk", "why").withPage("park").onlyReadsWithout("side_effects"),
		newRoute("POST /queue/park", Operator, parkByHand, "Park such messages; see parked, must_stop and refusal in the result",
			"broker", "queue", "suspect", "count", "wait", "side_effects", "accept_risk", "why").withPage("park"),
		newRoute("POST /consumers", Operator, receiveReport, "For consumers, also with the role reporter: report, and get the queue's settings").forReports(),
		newRoute("GET /outages", Reader, showOutages, "Held messages, and queues that nobody consumes").withPage("outages").atOneMoment(),
		newRoute("POST /outages/resume", Operator, resumeHold, "End a hold early", "broker", "queue", "why", "accept_risk"),
	}
}

// siteRoutes are about neither messages nor one queue: the outbox, the doctor, the audit log, signing in and the
// assets.
func siteRoutes() []route {
	return []route{
		newRoute("GET /outbox", Reader, showOutbox, "The outbox, and the messages that are set aside").withPage("outbox").requireAllQueues(),
		newRoute("POST /outbox/rearm", Operator, rearmOutboxRows, "Publish failed rows of the outbox again", "row", "why").requireAllQueues(),
		newRoute("GET /doctor", Reader, showFindings, "The doctor's findings, and the map of the queues", "queue").withPage("findings").requireAllQueues(),
		newRoute("GET /audit", Reader, showAudit, "Who did what, and why", "actor", "since", "plan", "group", "from", "size").withPage("audit"),
		newRoute("GET /audit.jsonl", Reader, downloadAudit, "The same as a file of JSON lines", "actor", "since", "plan", "group"),
		newRoute("GET /audit.csv", Reader, auditCSV, "The same as CSV", "actor", "since", "plan", "group"),

		newRoute("GET /permissions", signedIn, showPermissions, "Who you are and what you may do; an admin of all queues also gets the sessions").withPage("permissions"),
		newRoute("POST /end-session", Admin, endSession, "Sign somebody out", "session", "why").requireAllQueues(),
		newRoute("GET /tokens", signedIn, showTokens, "Your personal tokens; an admin of all queues gets everybody's").withPage("tokens"),
		newRoute("POST /tokens", Reader, createToken, "Create a personal token with your rights", "name", "days").withPage("tokens"),
		newRoute("POST /tokens/revoke", signedIn, revokeToken, "Revoke a personal token of yours; an admin of all queues can revoke any", "id", "why"),
		newRoute("GET /events", Reader, streamChanges, "Server-sent events that say when something has changed"),
		newRoute("GET /openapi.json", signedIn, describeAPI, "This API as an OpenAPI document").onlyAPI(),
		newRoute("POST /sign-in", anyone, signIn, "Sign in with a token", "token", "back").onlyHTML(),
		newRoute("GET /sign-in", anyone, beginSignIn, "Sign in with OpenID Connect, or with the link of a console without a login", "back", "once").onlyHTML(),
		newRoute("GET /signed-in", anyone, finishOIDC, "Where the OpenID provider sends people back").onlyHTML(),
		newRoute("POST /sign-out", anyone, signOut, "End your session").onlyHTML(),
		newRoute("GET /assets/{file}", anyone, serveAsset, "The style sheet, the script and the icon").onlyHTML(),
	}
}

var notFoundRoute = newRoute("GET /", signedIn, func(*requestContext) (actionResult, error) {
	return actionResult{}, httpErrorf(http.StatusNotFound, "there is no such page")
}, "")
