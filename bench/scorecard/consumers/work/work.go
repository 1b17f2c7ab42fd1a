// Package work is the handler of every Go consumer. It asks the harness's ledger what happens to a message.
package work

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"syscall"
	"time"
)

// RetryAfter is the wait that a busy ledger asks for.
const RetryAfter = time.Second

// These errors are no fault of the message.
var (
	ErrDown = errors.New("the ledger is down")
	ErrBusy = errors.New("the ledger is busy")
)

var client = http.Client{Timeout: 30 * time.Second}

// ServiceIsSick reports whether err is [ErrDown] or [ErrBusy].
func ServiceIsSick(err error) bool { return errors.Is(err, ErrDown) || errors.Is(err, ErrBusy) }

// Ping asks the ledger's health URL.
func Ping(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, os.Getenv("LEDGER")+"/health", nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return ErrDown
	}
	return nil
}

// Do handles one order. again says that the library has marked the message as one that may have run before.
func Do(body []byte, again bool) error {
	var order struct{ ID string }
	if err := json.Unmarshal(body, &order); err != nil {
		return err
	}
	response, err := client.Post(fmt.Sprintf("%s/%s?again=%t", os.Getenv("LEDGER"), order.ID, again), "", nil)
	if os.IsTimeout(err) {
		return ErrDown
	}
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case string(answer) == "ok":
		return nil
	case string(answer) == "down":
		return ErrDown
	case string(answer) == "busy":
		return ErrBusy
	case string(answer) == "die":
		return syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	return errors.New("the order is bad")
}
