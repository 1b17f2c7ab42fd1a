package broker

// Keyless is a [Broker] that does not route by a key. There, [Origin].Key is often empty or only
// orders messages, so a rule about secrets cannot depend on it.
type Keyless interface {
	Keyless() bool
}
