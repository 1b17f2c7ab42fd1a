//go:build !unix

package host

import "time"

// ProcessTime is not known here.
func ProcessTime() time.Duration { return 0 }
