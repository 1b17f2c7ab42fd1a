package main

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"
)

// roffEscapes keeps the commands in a page fit for pasting. roff would otherwise print their dashes and quotes as
// typographic characters, which a shell does not accept. The first two pairs keep existing escapes intact.
var roffEscapes = strings.NewReplacer(`\\`, `\\`, `\-`, `\-`,
	"-", `\-`, "'", `\(aq`, "`", `\(ga`, "~", `\(ti`, "^", `\(ha`, "…", `\&...`)

// alignLeft keeps man from stretching the spaces in a line, such as a command line. It also sets the string AD, from
// which newer versions of groff reset the alignment.
const alignLeft = ".ds AD l\n.ad l\n"

// writeManPages writes one page for each command into dir.
func writeManPages(dir, version string, date time.Time) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, cmd := range visibleCommands(newRoot()) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { f.Usage = markdownEscapes.Replace(f.Usage) })
		name := strings.ReplaceAll(cmd.CommandPath(), " ", "-")
		header := &doc.GenManHeader{Title: strings.ToUpper(name), Source: "Holdfast " + version, Date: &date}
		var page strings.Builder
		if err := doc.GenMan(cmd, header, &page); err != nil {
			return err
		}
		roff := roffEscapes.Replace(page.String())
		roff = strings.Replace(roff, ".SH ", alignLeft+".SH ", 1) // before the first section heading
		if err := os.WriteFile(filepath.Join(dir, name+".1"), []byte(roff), 0o644); err != nil {
			return err
		}
	}
	return nil
}
