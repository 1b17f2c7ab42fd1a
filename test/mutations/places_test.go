package main

import (
	"go/ast"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// place is a function, a constant or a variable that acknowledges, commits, deletes, prunes or returns a message.
type place struct {
	file, declaration string
	start, end        int    // offsets in the file
	evidence          string // the first call or statement that makes it a place
}

func (p place) String() string { return p.file + " " + p.declaration }

var (
	// The calls are those of other packages, our methods with a plain verb, and our helpers that remove for several callers.
	removingCall = regexp.MustCompile(`\.((Ack|Acknowledge|Commit|Delete|Erase|Prune|Purge|Remove)([A-Z]\w*)?|` +
		`DoubleAck|Nack|Reject|Term|Accept|QueueDelete|QueuePurge|\w+CommitRequest|BeginFunc|BeginTxFunc|DropAside|ForgetInbox)$|` +
		`\.(ack|acknowledge|commit|delete|remove)$|` +
		`\b(ackOriginal|ackSubject|changeState|deleteBatch|deleteRequest|dropParts|markRemoved|removeAndLog|removeConsumer)$`)
	// The drivers also have calls that settle, and calls whose result says that a publication is confirmed.
	driverCall = regexp.MustCompile(`\b(acks|[pP]artition|from)\.settle$|\.(Acked|Produce|ProduceSync|PublishWithDeferredConfirm|SendMessageBatch)$|` +
		`\b(publishResult|beginSend|sendBatch|sendFirstAccepted|publishAll|holdTombstone|getAutoAck)$|^awaitOutcome$`)
	// These give a message back, which can spend its last delivery.
	returningCall = regexp.MustCompile(`\.(Nak\w*|Recover|Release|Extend|ChangeMessageVisibility\w*|[mM]odifyAckDeadline|` +
		`changeVisibility|changeInvisibleTime|nack|requeue|requeueAll|requeueAndClose|giveBack)$`)
	unrelatedCall = regexp.MustCompile(`^(slices|maps|os)\.|\.(sessions|Memos|heldUntil|sampled)\.|PurgeTopicsFromProducing|^readcost\.`)
	removingText  = regexp.MustCompile(`\b(DELETE\s+FROM|TRUNCATE\s|DROP TABLE|COMMIT\b|SET\s+state\b)|\+ACK|\+TERM|\.(DELETE|PURGE)\b`)
)

// findPlaces goes by names, so it finds more than can lose a message. It leaves out tests and the shared suites.
func findPlaces(t *testing.T, folder string) (places []place) {
	t.Helper()
	err := filepath.WalkDir(folder, func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (strings.HasSuffix(file, "test") || entry.Name() == "testdata"):
			return fs.SkipDir
		case !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go"):
			return nil
		}
		s, err := readSource(file)
		if err == nil {
			places = append(places, placesIn(file, s)...)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return places
}

func placesIn(file string, s source) (places []place) {
	ast.Inspect(s.File, func(n ast.Node) bool {
		name := declaredName(s, n)
		if name == "" {
			return true
		}
		for inner := range ast.Preorder(n) {
			if evidence := removalIn(s, inner); evidence != "" {
				places = append(places, place{file, name, s.offset(n.Pos()), s.offset(n.End()), evidence})
				break
			}
		}
		return false
	})
	return places
}

func declaredName(s source, n ast.Node) string {
	switch n := n.(type) {
	case *ast.ValueSpec:
		return n.Names[0].Name
	case *ast.FuncDecl:
		if n.Recv == nil {
			return n.Name.Name
		}
		receiver, _, _ := strings.Cut(strings.TrimPrefix(s.text(n.Recv.List[0].Type), "*"), "[")
		return receiver + "." + n.Name.Name
	}
	return ""
}

func removalIn(s source, n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		if n.Kind == token.STRING {
			return removingText.FindString(n.Value)
		}
	case *ast.Ident:
		if n.Name == "ackDone" || n.Name == "ackNak" { // JetStream settles by publishing these
			return n.Name
		}
	case *ast.KeyValueExpr:
		if verb := s.text(n.Value); verb == "broker.VerbDrop" || verb == "broker.VerbReply" {
			return verb
		}
	case *ast.CallExpr:
		called := n.Fun
		if generic, ok := called.(*ast.IndexExpr); ok {
			called = generic.X
		}
		if name := s.text(called); canLose(name) {
			return name
		}
	}
	return ""
}

func canLose(call string) bool {
	return (removingCall.MatchString(call) || driverCall.MatchString(call) || returningCall.MatchString(call)) && !unrelatedCall.MatchString(call)
}

func TestPlacesAreFoundByCallsStatementsAndVerbs(t *testing.T) {
	s, err := parseSource("sample.go", []byte(`package sample
const listSQL = "SELECT 1"
const pruneSQL = "DELETE FROM {outbox}"
func (d *drain[T]) finish() { defer func() { d.channels[0].Ack(1) }() }
func groups() { failuredb.Delete[string]("groups") }
func pick() broker.Action { return broker.Action{Verb: broker.VerbDrop} }
func look() { q.client.changeVisibility(ctx, url, now) }
// Only a comment says tx.Commit().
func tidy() { delete(m, 1); slices.DeleteFunc(s, f); confirm.IsAcked(); Terminal() }`))
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, p := range placesIn("sample.go", s) {
		got = append(got, p.declaration)
	}
	if want := []string{"pruneSQL", "drain.finish", "groups", "pick", "look"}; !slices.Equal(got, want) {
		t.Errorf("found %v, want %v", got, want)
	}
}
