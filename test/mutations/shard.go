package main

import (
	"errors"
	"fmt"
)

// shard is one job's share of the mutations. They are dealt in turn, since the slow ones stand together. The zero
// value has all.
type shard struct{ number, of int }

func (s *shard) set(text string) error {
	if _, err := fmt.Sscanf(text, "%d/%d\n", &s.number, &s.of); err != nil || s.number < 1 || s.number > s.of {
		return errors.New("it must be I/N, with I from 1 to N")
	}
	return nil
}

func (s *shard) has(index int) bool { return s.of == 0 || index%s.of == s.number-1 }
