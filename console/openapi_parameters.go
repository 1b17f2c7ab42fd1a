package console

import (
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/triage"
)

// parameter describes one parameter of the API.
type parameter struct {
	jsonType    string // such as "string"; a plural, such as "strings", is a list
	description string
}

func (p parameter) isList() bool { return strings.HasSuffix(p.jsonType, "s") }

// itemType returns the JSON type of one value.
func (p parameter) itemType() string { return strings.TrimSuffix(p.jsonType, "s") }

// parameterSpecs describes each name that a route of the API takes.
var parameterSpecs = map[string]parameter{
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

// parameterConstraints narrow the schemas of some parameters.
var parameterConstraints = map[string]jsonObject{
	"kind":       {"enum": []failures.Kind{failures.Replay, failures.Discard}},
	"expiration": {"enum": triage.Expirations()},
	"size":       {"minimum": 1, "maximum": maxPageSize},
	"days":       {"minimum": 1, "maximum": maxTokenDays},
	"limit":      {"minimum": 0, "maximum": failures.MaxPlan},
	"blank":      {"minimum": 1},
	"from":       {"minimum": 0},
	"upto":       {"minimum": 0},
	"bytes":      {"minimum": 0},
	"rate":       {"minimum": 0},
}
