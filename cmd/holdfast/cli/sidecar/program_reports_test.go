package sidecar

import (
	"bufio"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
)

func TestAStopWaitsUntilTheProgramHasReadOfItsParkedMessages(t *testing.T) {
	const parked = 50
	for name, c := range map[string]struct {
		busyFor    time.Duration
		unreported int
	}{"within the grace period": {10 * time.Second, 0}, "beyond it": {time.Hour, parked}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				input, toSidecar := io.Pipe()
				fromSidecar, output := io.Pipe()
				defer toSidecar.Close()
				p, _, err := NewProgram(io.MultiReader(strings.NewReader("{}\n"), input), output)
				if err != nil {
					t.Fatal(err)
				}
				graceOver := make(chan struct{})
				time.AfterFunc(20*time.Second, func() { close(graceOver) })
				finish := p.Start(ProgramConfig{GraceOver: graceOver})
				read := make(chan int)
				time.AfterFunc(c.busyFor, func() {
					n := 0
					for lines := bufio.NewScanner(fromSidecar); lines.Scan(); {
						n++
					}
					read <- n
				})
				for range parked {
					(&ProgramQueue{program: p}).ReportParked(&holdfast.Message{}, holdfast.ReasonVerdict, nil)
				}
				unreported := finish()
				_ = output.Close() // the sidecar exits
				if n := <-read; unreported != c.unreported || n != parked-c.unreported {
					t.Errorf("the program has read %d lines, and %d are said to be unreported", n, unreported)
				}
			})
		})
	}
}
