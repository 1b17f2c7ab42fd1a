package mysql

import "testing"

func TestAnOldServerFailsOnlyIfItLacksSomething(t *testing.T) {
	for version, want := range map[string]struct{ old, fails bool }{
		"5.7.44-log":                 {old: true, fails: true},
		"8.0.28":                     {old: true, fails: true},
		"8.0.29-0ubuntu0.22.04.1":    {old: true},
		"8.4.0":                      {},
		"9.1.0":                      {},
		"10.6.21-MariaDB-ubu2004":    {old: true, fails: true},
		"5.5.5-10.9.8-MariaDB":       {old: true, fails: true},
		"10.10.2-MariaDB":            {old: true},
		"5.5.5-10.11.0-MariaDB-log":  {},
		"11.4.5-MariaDB":             {},
		"a proxy that names nothing": {old: true},
	} {
		if got, old := judgeVersion(version); old != want.old || got.Fails != want.fails {
			t.Errorf("%s: got %v and %+v, want %+v", version, old, got, want)
		}
	}
}
