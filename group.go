package holdfast

import "errors"

// InGroup names the group of a failure. All failures with this name are one group, whatever their texts say, and the name
// is its title. Use it where Holdfast would split one cause or mix two. Keep ids out of the name; it is cut at 120 bytes.
//
// InGroup works inside and outside of a verdict such as [Park]. It returns nil if err is nil.
func InGroup(err error, name string) error {
	if err == nil || name == "" {
		return err
	}
	return &groupError{err, name}
}

type groupError struct {
	error
	name string
}

func (e *groupError) Unwrap() error { return e.error }

// HoldfastGroup is the name of the group. Any error can have this method.
func (e *groupError) HoldfastGroup() string { return e.name }

// groupName returns the outermost name in err's chain.
func groupName(err error) string {
	named, ok := errors.AsType[interface {
		error
		HoldfastGroup() string
	}](err)
	if !ok {
		return ""
	}
	return named.HoldfastGroup()
}
