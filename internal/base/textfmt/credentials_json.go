package textfmt

import "slices"

// JSONWithoutCredentials masks each string of a decoded JSON value, in place, and returns the value. A string under a
// name such as "password" is masked whole. known is as for [WithoutCredentials].
func JSONWithoutCredentials(value any, known ...string) any {
	// One string may give a credential away that another has bare, so collect them all first.
	replaceStrings("", value, func(name, text string) string {
		found := distinctValues(text, FindCredentials(text))
		if IsCredentialName(name) {
			found = append(found, CredentialsOfHeader(text)...)
		}
		for _, credential := range found {
			if !slices.Contains(known, credential) {
				known = append(slices.Clip(known), credential)
			}
		}
		return text
	})
	return replaceStrings("", value, func(name, text string) string {
		if IsCredentialName(name) {
			return credentialMask
		}
		return WithoutCredentials(text, known...)
	})
}

// replaceStrings calls replace for each string in value, with the name of the nearest field around it.
func replaceStrings(name string, value any, replace func(name, text string) string) any {
	switch value := value.(type) {
	case string:
		return replace(name, value)
	case []any:
		for i, element := range value {
			value[i] = replaceStrings(name, element, replace)
		}
	case map[string]any:
		for name, field := range value {
			value[name] = replaceStrings(name, field, replace)
		}
	}
	return value
}
