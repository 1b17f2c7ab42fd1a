package sqldb

import "context"

// Replicated is a DB that may have standbys: servers that receive its write-ahead log, and that a failover can promote.
type Replicated interface {
	Replication(ctx context.Context) (Replication, error)
}

// Replication is what a primary knows of its standbys.
type Replication struct {
	// Refusal is set if the database has refused the query. The other fields are then empty.
	Refusal error

	// Primary identifies the running server: it changes with each failover and restart. Position is the end of its log
	// on disk.
	Primary  string
	Position int64

	// Timeline grows with each promotion, and not with a restart. It is 0 on a standby.
	Timeline int64

	// Role is the user of this connection, quoted for SQL.
	Role string

	// Synchronous is true if the database itself has each commit wait for a standby.
	Synchronous bool

	// Standbys has the position up to which each has the log on disk, by a name that outlasts its connection.
	// Hidden counts those whose position this role may not read.
	Standbys map[string]int64
	Hidden   int

	// LikeArchivers names those of Standbys that may really be WAL archivers, which no failover can promote. This role
	// cannot see whether they replay the log, and their position is the end of a segment. An archiver's position
	// usually is, and a real standby's only now and then.
	LikeArchivers []string

	// Disconnected names the standbys that the primary expects, but that have no connection.
	Disconnected []string
}
