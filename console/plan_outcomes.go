package console

// rewordForCopy replaces the explanations of a plan's outcomes that would be wrong without a failure store.
func rewordForCopy(outcomes []planOutcome) {
	meanings := map[string]string{
		"failed again": "it is on the broker again, as a new message",
		"discarded":    "it was removed from the broker for good",
		"no news yet":  "the broker has it; only Holdfast's consumers report a success",
		"no news":      "it was not seen to fail again",
	}
	for i, o := range outcomes {
		if meaning := meanings[o.Name]; meaning != "" {
			outcomes[i].Meaning = meaning
		}
	}
}
