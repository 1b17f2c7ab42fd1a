package cli

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestEraseInAScriptKeepsToItsPreview(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures("c42@x is blocked", "abc42@x is blocked")
		preview := func(want string) string {
			r := o.runWith("c42@x\n", "erase")
			o.want(r, cmdutil.ExitOK, want)
			_, hash, _ := strings.Cut(r.errOut, "--hash")
			return strings.TrimSpace(hash)
		}
		erase := func(hash string) result { return o.runWith("c42@x\n", "erase", "--yes", "--hash", hash) }
		old := preview("erases 1 message")
		o.storeFailures("c42@x is blocked")
		o.want(erase(old), cmdutil.ExitIncomplete, "changed since the preview")
		o.want(erase(""), cmdutil.ExitUsage, "empty")
		o.want(erase(preview("erases 2 messages")), cmdutil.ExitOK, "Erased 2 messages")
		o.runOnDatabase("store status --recount", cmdutil.ExitIncomplete, "failed 1 + removed 2", "the rows agree") // no serve runs
	})
}

func TestEraseReadsAValueAsPeopleSaveIt(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		for _, saved := range []string{"ö@x\n", "\ufeffö@x\r\n", "\xff\xfe\xf6\x00@\x00x\x00\r\x00\n\x00"} {
			o.storeFailures("ö@x is blocked")
			o.want(o.runWith(saved, "erase", "--yes"), cmdutil.ExitOK, "Erased 1 message")
		}
		for _, saved := range []string{"\xf6@x\r\n", "o\x00@\x00x\x00"} { // Windows-1252, and UTF-16 without its mark
			o.want(o.runWith(saved, "erase", "--yes"), cmdutil.ExitUsage, "line 1 is not UTF-8")
		}
		o.storeFailures("ö@x is blocked")
		for _, pasted := range []string{"o\u0308@x\n", "ö@x\u200b\n"} {
			o.want(o.runWith(pasted, "erase", "--yes"), cmdutil.ExitIncomplete, "type it by hand")
		}
	})
}

func TestEraseOnATerminalKeepsToItsPreview(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		arrive := func() { o.storeFailures("c42@x is blocked") }
		erase := func(answer io.Reader) result {
			o.env.StdinTerminal, o.env.Stdin = true, io.MultiReader(strings.NewReader("c42@x\n"), answer)
			return o.run("erase")
		}
		arrive()
		o.want(erase(strings.NewReader("n\n")), cmdutil.ExitIncomplete, "nothing was done")
		o.want(erase(delayedConfirmation(arrive)), cmdutil.ExitIncomplete, "changed since the preview")
		o.want(erase(strings.NewReader("y\n")), cmdutil.ExitOK, "Erased 2 messages")
	})
}

const customerPhone = "+4917055501"

func (o *storeFixture) failWithPhone(queue, id, phone string) {
	o.park(queue, id, func(c *broker.Capture, m *broker.Message) {
		if queue == "orders.hold" {
			c.Reason, c.Lap = "", 1
		}
		m.Body = fmt.Appendf(nil, `{"customer":{"phone":%q}}`, phone)
	})
}

// erasePhone pipes the value in, as a script does.
func (o *storeFixture) erasePhone(flags string, code int, contains ...string) result {
	o.t.Helper()
	r := o.runWith(customerPhone+"\n", strings.Fields("erase "+flags)...)
	o.t.Logf("$ holdfast erase %s\n%s%s", flags, r.out, r.errOut)
	o.want(r, code, contains...)
	return r
}

// serveBroker serves the store with this driver, until stop is called.
func (o *storeFixture) serveBroker(driver failures.Driver) (stop func()) {
	server, err := failures.NewServer(o.store, failures.ServerConfig{Brokers: []failures.Broker{{Name: "main", Driver: driver, Queues: []string{"orders.parked"}}}})
	o.must(err)
	ctx, cancel := context.WithCancel(o.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	o.t.Cleanup(stop)
	testenv.Eventually(o.t, time.Minute, "serve reads holds and takes its queue", func() bool {
		status, err := o.store.Status(ctx)
		return err == nil && status.ReplaysHeld && len(status.Places) > 0 && status.Places[0].Drained
	})
	return stop
}

func TestEraseIsIncompleteWhileAHeldMessageHasTheValue(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures("cannot text " + customerPhone)
		o.failWithPhone("orders.hold", "hers-first", customerPhone)
		o.failWithPhone("orders.hold", "of-another", customerPhone+"7")
		o.failWithPhone("orders.hold", "hers-second", customerPhone)
		o.serveBroker(o.Broker)
		const stay = "2 held messages in orders.hold on main have the value"
		o.erasePhone("--field body.customer.phone", cmdutil.ExitOK, "INCOMPLETE: This erases 0 messages", stay)
		o.erasePhone("--output json", cmdutil.ExitOK, `"complete":false`, `"kind":"held"`, `"count":2`)
		r := o.erasePhone("--yes", cmdutil.ExitIncomplete, "INCOMPLETE: Erased 1 message", stay)
		o.wantUnsaid(r, customerPhone)
		o.runLine("audit --limit 1", cmdutil.ExitOK, "erased", "INCOMPLETE")
		o.wantDepth("orders.hold", 3)

		o.runLine(o.suggestedCommand(r, "discard")+" --yes", cmdutil.ExitOK)
		if held := o.Messages("orders.hold"); len(held) != 1 || !strings.Contains(string(held[0].Message.Body), customerPhone+"7") {
			t.Errorf("the hold has %v, and not just the other customer's message", held)
		}
		o.wantUnsaid(o.erasePhone("--yes", cmdutil.ExitOK, "Erased 0 messages"), "INCOMPLETE")
		o.wantUnsaid(o.runLine("audit --limit 1", cmdutil.ExitOK, "erased"), "INCOMPLETE")
	})
}

// A preview purges nothing, so the files still have each request that went through the database.
func TestEraseWritesNoFormOfTheValueToTheDatabase(t *testing.T) {
	o := newStoreFixture(t)
	o.failWithPhone("orders.hold", "hers-first", customerPhone)
	o.serveBroker(o.Broker)
	o.erasePhone("", cmdutil.ExitOK, "1 held message in orders.hold on main has the value")
	source := failures.Source{Broker: "main", Queue: "orders"}
	list, err := o.store.Messages.Held(t.Context(), "queue:orders")
	if err != nil || len(list.Messages) != 1 {
		t.Fatalf("got %+v, %v", list, err)
	}
	_, err = o.store.Messages.GetHeld(t.Context(), source, list.Messages[0].Key) // nor do the list and the opened message stay
	o.must(err)
	var files string
	for _, suffix := range []string{"", "-wal"} {
		data, err := os.ReadFile(strings.TrimPrefix(o.databaseURL, "sqlite:") + suffix)
		o.must(err)
		files += string(data)
	}
	if !strings.Contains(files, `"Erasure":`) {
		t.Fatal("the files lack the request, so they prove nothing")
	}
	forms := []string{customerPhone[1:], "hers-first", fmt.Sprintf("%x", sha256.Sum256([]byte(customerPhone)))}
	for offset := range 3 {
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(customerPhone[offset:offset+9])))
	}
	for _, form := range forms {
		if strings.Contains(files, form) {
			t.Errorf("the database has %s", form)
		}
	}
}

func TestEraseIsIncompleteWhileAHoldCannotBeRead(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.failWithPhone("orders.hold", "of-another", "+4930")
		stop := o.serveBroker(countingBroker{Broker: o.Peer(), limit: optional.Counted(5)})
		r := o.erasePhone("--yes", cmdutil.ExitIncomplete, "1 held message in orders.hold on main could not be checked: reading them has a side effect")
		o.runLine(o.suggestedCommand(r, "resume")+" --yes", cmdutil.ExitOK)
		o.erasePhone("--yes", cmdutil.ExitOK)

		stop()
		o.erasePhone("--yes", cmdutil.ExitIncomplete, "could not be checked: no holdfast serve reads the brokers")
		e, err := o.store.Erase(t.Context(), failures.ErasureRequest{Value: customerPhone}, "", failures.Act{By: "anna"})
		if !errors.Is(err, failures.ErrIncomplete) || !e.Erased || e.Complete || len(e.Left) != 1 || e.Left[0].Count != -1 {
			t.Errorf("got %+v, %v", e, err)
		}
	})
}

func TestEraseChecksTheDeadLettersThatTheStoreDoesNotTake(t *testing.T) {
	o := newStoreFixture(t)
	o.failWithPhone("orders.dlq", "of-another", "+4930")
	o.serveBroker(o.Broker)
	untaken := failures.Memo{Kind: storememo.Untaken, Key: "main", Value: `{"Queues":[{"Queue":"orders.dlq","Messages":1}]}`, Until: time.Now().Add(time.Hour)}
	o.must(o.store.Memos.Set(t.Context(), untaken))
	o.erasePhone("--yes", cmdutil.ExitOK)

	o.failWithPhone("orders.dlq", "hers-first", customerPhone)
	r := o.erasePhone("--yes", cmdutil.ExitIncomplete, "1 failed message in orders.dlq on main has the value")
	o.runLine(o.suggestedCommand(r, "discard")+" --yes", cmdutil.ExitOK)
	o.erasePhone("--yes", cmdutil.ExitOK)
	o.wantDepth("orders.dlq", 1)

	o.failWithPhone("orders.dlq", "of-another", customerPhone) // a discard by this id would take the other customer's message
	o.wantUnsaid(o.erasePhone("--yes", cmdutil.ExitIncomplete, "Add orders.dlq to dead_letters"), "holdfast discard")
}

func TestEraseIsIncompleteWhileAStoredBodyMayHaveTheValue(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		for id, body := range map[string]string{"hers-broken": `{"customer":{"phone":"` + customerPhone, "of-another": `{"customer":{"phone":"+4930`} {
			o.park("orders.parked", id, func(_ *broker.Capture, m *broker.Message) { m.Body = []byte(body) })
		}
		o.storeFailures()
		r := o.erasePhone("--yes --field body.customer.phone", cmdutil.ExitIncomplete, "1 stored message could not be checked")
		o.runLine(o.suggestedCommand(r, "show"), cmdutil.ExitOK, "hers-broken")
		o.want(o.runWith("hers-broken", "erase", "--yes"), cmdutil.ExitOK, "Erased 1 message")
		o.erasePhone("--yes --field body.customer.phone --accept-missing-field", cmdutil.ExitOK)
	})
}
