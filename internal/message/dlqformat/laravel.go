package dlqformat

import (
	"encoding/json"
	"maps"
	"reflect"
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
		found := laravelStart.FindSubmatch(l.Body[:min(len(l.Body), laravelHead)])
		if found == nil || json.Unmarshal(found[2], &r.Task) != nil {
			return r, own.has("attempts")
		}
		r.ID = string(found[1])
		if !own.has("attempts") { // another driver, which leaves the counting to the broker
			r.Attempts = 0
		}
		return r, true
	},
	renew: func(h table) {
		if own := maps.Clone(h.table("laravel")); own.has("attempts") {
			own["attempts"] = int32(0) // as on a new job
			h["laravel"] = reflect.ValueOf(own).Convert(reflect.TypeOf(h["laravel"])).Interface()
		}
	},
}
