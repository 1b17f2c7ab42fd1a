package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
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
