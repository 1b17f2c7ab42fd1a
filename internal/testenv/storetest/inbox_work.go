package storetest

// These cases check how a store compares the places of one id, that is, its queues and types. Each database has its own
// copy of that rule, and of the error's text.

import (
	"errors"
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/store"
)

var inboxWorkCases = []testCase{
	{name: "the_narrowest_declaration_decides", run: eachTxKind(workIsCompared)},
	{name: "the_error_names_both_places_and_both_commands", run: workErrors},
	{name: "a_declaration_replaces_an_earlier_one", run: workIsReplaced},
	{name: "later_places_are_stored_and_removed", run: eachTxKind(laterPlaces)},
}

// placeOf reads "QUEUE TYPE", in which "-" is unknown.
func placeOf(text string) store.InboxPlace {
	queue, kind, _ := strings.Cut(text, " ")
	return store.InboxPlace{Queue: strings.Trim(queue, "-"), Type: strings.Trim(kind, "-")}
}

// declare stores "PLACE = PLACE" or "PLACE ! PLACE".
func (fx *fixture) declare(consumer, declaration string) {
	fx.Helper()
	one, other, same := strings.Cut(declaration, " = ")
	if !same {
		one, other, _ = strings.Cut(declaration, " ! ")
	}
	fx.must(fx.store.DeclareWork(fx.ctx(), store.Work{Consumer: consumer, One: placeOf(one), Other: placeOf(other), Same: same}))
}

// compare compares message with a record whose places are separated by commas.
func (fx *fixture) compare(kind, consumer, places, message string) (same bool, err error) {
	list := strings.Split(places, ", ")
	record := store.Handled{Consumer: consumer, Queue: placeOf(list[0]).Queue, Type: placeOf(list[0]).Type}
	for _, later := range list[1:] {
		record.Later = record.Later.With(placeOf(later))
	}
	tx := fx.beginKind(kind)
	defer func() { fx.must(tx.Rollback(fx.ctx())) }()
	return tx.ComparePlaces(fx.ctx(), record, placeOf(message))
}

func workIsCompared(fx *fixture, kind string) {
	const same, different, kept = "same", "different", "kept"
	for _, c := range []struct {
		record, message, want string
		declared              []string
	}{
		{"a x", "a x", same, nil},
		{"- -", "a x", same, nil},
		{"a -", "a x", same, nil},
		{"a x", "- x", same, nil},
		{"a x", "b x", kept, nil},
		{"a x", "A x", kept, nil},
		{"a x", "a x ", kept, nil},
		{"a x", "b x", same, []string{"a = b"}},
		{"b x", "a -", same, []string{"a = b"}},
		{"a x", "b y", different, []string{"b ! a"}},
		{"a x", "c x", kept, []string{"a = b", "b = c"}},
		{"a x", "b x", different, []string{"a = b", "a x ! b x"}},
		{"a x", "a y", same, []string{"a y = a x"}},
		{"- x", "a y", different, []string{"a x ! a y"}},
		{"- x", "- y", different, []string{"- x ! - y"}},
		{"b x", "b y", kept, []string{"a x = a y", "a = a"}},
		{"a x", "a y", same, []string{"a = a"}},
		{"a x", "a y", different, []string{"a = a", "a x ! a y"}},
		{"a x", "b x", kept, []string{"a = a"}},
		// A renamed queue still has its two events.
		{"a x", "b y", kept, []string{"a = b"}},
		{"a x", "b y", different, []string{"a = b", "a x ! a y", "b = b"}},
		{"a x", "b y", same, []string{"a = b", "b = b"}},
		{"a x", "b y", same, []string{"a x = b y"}},
		// Topics count only if the types are equal without them.
		{"a topic=p;x", "a topic=p;x", same, nil},
		{"a x", "a topic=p;x", same, nil},
		{"a topic=p;x;y", "a x;y", same, nil},
		{"a -", "a topic=p;x", same, nil},
		{"a topic=p;", "a topic=p;x", same, nil},
		{"a topic=p;x", "a topic=r;x", kept, nil},
		{"a topic=p;", "a topic=r;", kept, nil},
		{"a topic=p;x", "a topic=p;y", kept, nil},
		{"a topic=p", "a topic=r", kept, nil},
		{"a topic=p;x", "a topic=r;x", different, []string{"a p ! a r"}},
		{"a topic=p;x", "a topic=r;x", same, []string{"a p = a r"}},
		{"a topic=p;x", "a topic=r;y", kept, []string{"a p = a r"}},
		{"a x", "a topic=p;y", same, []string{"a x = a y"}},
		{"a x", "a topic=p;x", same, []string{"a ! a"}},
		{"a topic=p;x, a topic=r;x", "a topic=r;x", same, []string{"a ! a"}},
		// One place of the same work makes a duplicate, and only all of different work let it run.
		{"a x, é x", "é x", same, nil},
		{"a x, é x", "c x", same, []string{"é = c"}},
		{"a x, é x, d -", "c x", kept, []string{"a ! c", "é ! c"}},
		{"a x, é x, d -", "c x", different, []string{"a ! c", "é ! c", "d ! c"}},
	} {
		consumer := store.NewID()
		for _, declaration := range c.declared {
			fx.declare(consumer, declaration)
		}
		isSame, err := fx.compare(kind, consumer, c.record, c.message)
		got := map[bool]string{true: same, false: different}[isSame]
		if errors.Is(err, store.ErrOtherPlace) {
			got = kept
		} else {
			fx.must(err)
		}
		if got != c.want {
			fx.Errorf("%q after %q, with %q: %s, want %s", c.message, c.record, c.declared, got, c.want)
		}
	}
}

// layoutFlags are in a command if the tables do not have their default names.
var layoutFlags = regexp.MustCompile(` --(schema|prefix) \w+`)

func workErrors(fx *fixture) {
	const allTypes = "To answer for all types of the queue, give --all-types in place of each --type. "
	for _, c := range []struct{ record, message, places, flags, advice string }{
		{"a x", "b x", `'a', type 'x', and now from queue 'b', type 'x'`, `--queue 'a' --queue 'b'`, ""},
		{"a x", "a y", `'a', type 'x', and now from queue 'a', type 'y'`, `--queue 'a' --type 'x' --type 'y'`, allTypes},
		{"- x", "- y", `'', type 'x', and now from queue '', type 'y'`, `--type 'x' --type 'y'`, ""},
		{`a é\%s`, "b $it's", `'a', type 'é\%s', and now from queue 'b', type '$it'"'"'s'`, `--queue 'a' --queue 'b' --type 'é\%s' --type '$it'"'"'s'`, ""},
	} {
		_, err := fx.compare(fx.txKinds()[0], "shop", c.record, c.message)
		fx.wantError(err, store.ErrOtherPlace)
		want := store.ErrOtherPlace.Error() + ". Inbox 'shop' has it from queue " + c.places +
			". For the same work, as after a rename, run `holdfast inbox same --consumer 'shop' " + c.flags +
			"`. For different work, run `holdfast inbox different --consumer 'shop' " + c.flags + "`. " +
			c.advice + "Held messages then go on by themselves, and parked ones need a replay"
		if got := layoutFlags.ReplaceAllString(err.Error(), ""); got != want {
			fx.Errorf("the error is\n%s\nwant\n%s", got, want)
		}
	}
}

func workIsReplaced(fx *fixture) {
	long := strings.Repeat("é", 511)
	a, b := long+"a "+long+"x", long+"b "+long+"y"
	fx.declare("shop", a+" = "+b)
	fx.declare("shop", b+" ! "+a)
	if same, err := fx.compare(fx.txKinds()[0], "shop", a, b); same || err != nil {
		fx.Errorf("same: %t, %v", same, err)
	}
	_, err := fx.compare(fx.txKinds()[0], "other", a, b)
	fx.wantError(err, store.ErrOtherPlace)
	fx.wantError(fx.store.DeclareWork(fx.ctx(), store.Work{Consumer: "shop", One: placeOf("a x"), Other: placeOf("b")}), store.ErrConfig)
}

func laterPlaces(fx *fixture, kind string) {
	id := store.NewID()
	fx.recordInbox("billing", id)
	one := store.InboxPlaces("").With(placeOf("b x"))
	for _, later := range []store.InboxPlaces{one.With(placeOf("c -")), one, one.WithoutLast()} {
		fx.recordInbox("billing", id)
		tx := fx.beginKind(kind)
		fx.must(tx.SetLaterPlaces(fx.ctx(), "billing", id, later))
		fx.must(tx.Commit(fx.ctx()))
		if h := fx.mustBeHandled("billing", id); h.Later != later || h.Duplicates != 0 {
			fx.Errorf("the record is %+v, want the later places %q", h, later)
		}
	}
}
