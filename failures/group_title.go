package failures

import "github.com/holdfast-mq/holdfast/internal/fingerprint"

// headline fills each # of the title for which several failures have had one and the same value.
func (g *Group) headline() string {
	var values []fingerprint.Value
	for at := range len(g.Title) {
		if g.Title[at] == '#' {
			values = append(values, fingerprint.Value{At: at})
		}
	}
	if len(values) != len(g.Blanks) || len(g.Joined) > 0 { // the error itself has a #, or other groups have other values
		return g.Title
	}
	for i, b := range g.Blanks {
		for text, n := range b.Values {
			if len(b.Values) == 1 && !b.Many && n > 1 {
				values[i].Text = text
			}
		}
	}
	return fingerprint.Fill(g.Title, values)
}
