//go:build !unix

package testenv

import (
	"errors"
	"os"
)

// lockFile is needed only for the servers of scripts/services, which does not run on this system.
func lockFile(*os.File, bool) error { return errors.ErrUnsupported }
