package consumecmd

import "sync"

// knownErrors remembers the errors whose stack traces a log has printed, so that it prints each only once. When it is
// full, it forgets all. Its zero value is empty.
type knownErrors struct {
	mu   sync.Mutex
	keys map[string]bool
}

func (k *knownErrors) add(key string) (isNew bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.keys[key] {
		return false
	}
	if k.keys == nil || len(k.keys) >= maxKnownErrors {
		k.keys = map[string]bool{}
	}
	k.keys[key] = true
	return true
}
