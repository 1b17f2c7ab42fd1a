package flow

// KeepsAcknowledged is the entry in a survey's Risks for a full log from which consumers remove nothing. The doctor
// looks for it, because neither a higher limit nor faster consumers cure that.
const KeepsAcknowledged = "it has limits retention, so acknowledgements free no room"

// Settings tells people how a queue and its consumers are set up, where that can keep messages from them. It is read apart
// from the samples, and only for holdfast queue NAME.
type Settings struct {
	// Notes are always shown. Warnings rule out an all-clear, if they are the same before and after a watch. Causes are
	// shown only below a problem, which they may explain.
	Notes, Warnings, Causes []string
}
