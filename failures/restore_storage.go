package failures

import "hash/crc32"

// saveIdentity stores the identity of the store's tables or file, and reports whether the store had another one. The
// identity differs in a restored dump or a copied file. So it reveals a backup that was made after a clean stop, in which
// the servers' heartbeats show nothing suspicious.
func saveIdentity(t *tx, db database) (copied bool) {
	identity := db.Identity(t.Tx)
	if identity == "" { // the database has none
		return false
	}
	copied = !oneOf(t.Counters[counterStorage], 0, identityChecksum(identity))
	t.SetCounter(counterStorage, identityChecksum(identity))
	return copied
}

// identityChecksum is never 0, which means that no identity is stored.
func identityChecksum(identity string) int64 { return int64(crc32.ChecksumIEEE([]byte(identity))) + 1 }
