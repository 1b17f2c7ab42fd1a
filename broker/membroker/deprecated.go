package membroker

// DeclareTransientQueue creates a [Transient] queue, or makes an existing queue transient.
//
// Deprecated: Use [Broker.DeclareQueue] with [Transient].
func (b *Broker) DeclareTransientQueue(name string) {
	b.server.lock()
	defer b.server.unlock()
	Transient(b.server.declare(name))
}
