package settings

import "testing"

func TestSpellingsOfYAML(t *testing.T) {
	for text, want := range map[string]bool{"TRUE": true, "Yes": true, "on": true, `"true"`: true, "False": false, "no": false, "OFF": false} {
		got := !want
		if err := new(File).Read([]byte("---\r\na: "+text+"\r\n---\r\n"), Fields{"a": func(v Value) { got = v.Bool() }}); err != nil || got != want {
			t.Errorf("%s is %v: %v", text, got, err)
		}
	}
	for _, text := range []string{"1000", "+1000", "1_000", "1000.0", "1e3", "'1000'"} {
		got := 0
		if err := new(File).Read([]byte("a: "+text), Fields{"a": func(v Value) { got = v.Number(1, 2000) }}); err != nil || got != 1000 {
			t.Errorf("%s is %v: %v", text, got, err)
		}
	}
	for _, text := range []string{"1.5", "1.000", "1,000"} {
		if new(File).Read([]byte("a: "+text), Fields{"a": func(v Value) { v.Number(1, 2000) }}) == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
