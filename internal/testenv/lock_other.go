//go:build !unix

package testenv

import (
	"errors"
	"os"
)

// lockFile is only needed for the servers of scripts/services, which does not run here.
func lockFile(*os.File, bool) error { return errors.ErrUnsupported }
