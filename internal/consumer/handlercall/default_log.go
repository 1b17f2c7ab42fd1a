package handlercall

// KeepsDefaultLog is an observer that does not replace the consumer's default log.
type KeepsDefaultLog interface{ keepsDefaultLog() }

// BesideDefaultLog makes the observer that embeds it a [KeepsDefaultLog].
type BesideDefaultLog struct{}

func (BesideDefaultLog) keepsDefaultLog() {}
