package dlqformat

import (
	"encoding/json"
	"maps"
	"regexp"
)

// laravelStart matches the start of a job. Versions before 7 have no uuid.
var laravelStart = regexp.MustCompile(`^\{\s*(?:"uuid":\s*"([^"]*)",\s*)?"displayName":\s*("[^"]*"),\s*"job":\s*"[^"]*",\s*"maxTries":`)

// laravelHead is how many bytes of a body we read.
const laravelHead = 2 << 10

// laravel is Laravel's queue with the driver vyuldashev/laravel-queue-rabbitmq, which rejects a
// job after its last attempt. The error only goes to the table failed_jobs.
var laravel = library{
	name: "Laravel",
	read: func(l DeadLetter) (Record, bool) {
		own := table(l.Headers).table("laravel")
		r := Record{Attempts: own.count("attempts") + 1, GroupedByQueue: true}
		const uuidGroup, displayNameGroup = 1, 2
		found := laravelStart.FindSubmatch(l.Body[:min(len(l.Body), laravelHead)])
		if found == nil {
			return r, own.has("attempts")
		}
		if err := json.Unmarshal(found[displayNameGroup], &r.Task); err != nil {
			return r, own.has("attempts")
		}
		r.ID = string(found[uuidGroup])
		if !own.has("attempts") { // another driver, which leaves the counting to the broker
			r.Attempts = 0
		}
		return r, true
	},
	renew: func(h table) {
		if own := maps.Clone(h.table("laravel")); own.has("attempts") {
			own["attempts"] = int32(0) // as on a new job
			h.replaceTable("laravel", own)
		}
	},
}
