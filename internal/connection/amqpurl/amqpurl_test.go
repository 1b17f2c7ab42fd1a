package amqpurl

import (
	"fmt"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for raw, want := range map[string]string{
		"pyamqp://u:p@a//":                       "[a:5672] u:p / ",
		"amqp://u:p,q;r@a:1,[::1]/v":             "[a:1 [::1]:5672] u:p,q;r v ",
		"amqps://u:p@a/v; amqps://u:p@b/v":       "[a:5671 b:5671] u:p v ",
		"amqp://a/%2f/messages?exchange[name]=x": "guest:guest / ",
		"amqps://a?auth_mechanism=external":      "[a:5671] : / ",
		"amqp://a?heartbeat=30&channelMax=9":     "30s 0s 9 []",
		"amqp://a?connection_timeout=2500":       "0s 2.5s 0 []",
		"amqp://a?heartbeat=0":                   "needs heartbeats",
		"amqp://a?heartbeat=-1":                  "whole number",
		"amqp://a?ssl=true":                      "use amqps",
		"amqp://a?auth_mechanism=external":       "needs amqps",
		"amqps://a?cacertfil=x":                  "not supported",
		"amqps://u:p@a,amqp://u:p@b":             "same scheme",
		"amqp://u:p@a/v,amqp://u:p@b/w":          "same scheme",
		"amqp://a,":                              "write it as",
		"amqp://a" + strings.Repeat(",a", 64):    "more than 64",
	} {
		u, err := Parse(raw)
		got := fmt.Sprintln(u.Hosts, u.User+":"+u.Password, u.VHost, u.Heartbeat, u.DialTimeout, u.ChannelMax, u.Warnings)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", raw, got, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("1,amqp://", "@a,b/v?heartbeat=1")
	f.Add("?", "@a;amqp://b")
	f.Fuzz(func(t *testing.T, before, after string) {
		if !strings.HasPrefix(after, "@") || strings.Contains(before+after, "hunter2") {
			return
		}
		u, err := Parse("amqp://svc:" + before + "hunter2" + after)
		if shown := fmt.Sprint(u.Hosts, u.VHost, u.Warnings, err); strings.Contains(shown, "hunter2") {
			t.Errorf("the password is shown: %s", shown)
		}
	})
}
