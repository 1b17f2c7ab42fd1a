package postgres

// Before the failure store acknowledges a message at the broker, it waits a limited time for the standbys to have its
// commit, so that a failover does not lose it. This file asks PostgreSQL how far each standby has come.

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// replicationSQL returns a row for each standby, or a single row with an empty name if there is none. The first six
// columns describe the primary: its start time, the end of its log on disk, whether commits are synchronous, its
// timeline, the role, and the slots without a connection. The last three describe the standby: its name, how far it has
// flushed the log (-1 if the role may not see that), and whether it may be a WAL archiver.
//
// It leaves out logical subscribers, which have a database, and backup tools, which replay nothing. Most columns of
// pg_stat_replication are null without the role pg_read_all_stats. The position then comes from the standby's slot,
// which everybody may read, and a backup tool can only be recognized by its name.
const replicationSQL = `SELECT extract(epoch FROM pg_postmaster_start_time())::text,
	CASE WHEN pg_is_in_recovery() THEN 0 ELSE (pg_current_wal_flush_lsn() - '0/0')::bigint END,
	current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') <> 'local',
	CASE WHEN pg_is_in_recovery() THEN 0 ELSE ('x' || left(pg_walfile_name(pg_current_wal_flush_lsn()), 8))::bit(32)::bigint END,
	quote_ident(current_user),
	ARRAY(SELECT slot_name::text FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT active ORDER BY 1),
	coalesce(name, ''), coalesce(flushed, -1),
	coalesce(unidentified AND flushed % pg_size_bytes(current_setting('wal_segment_size')) = 0, false)
FROM (SELECT) one LEFT JOIN (
	SELECT coalesce(s.slot_name::text, concat_ws(' at ', coalesce(nullif(a.application_name, ''), 'standby'), host(a.client_addr))) AS name,
		(min(coalesce(w.flush_lsn, s.restart_lsn)) - '0/0')::bigint AS flushed,
		bool_and(w.state IS NULL AND s.xmin IS NULL AND a.application_name <> 'walreceiver') AS unidentified
	FROM pg_stat_replication w JOIN pg_stat_activity a USING (pid) LEFT JOIN pg_replication_slots s ON s.active_pid = w.pid
	WHERE a.datid IS NULL AND (w.replay_lsn IS NOT NULL
		OR w.state IS NULL AND a.application_name NOT IN ('pg_basebackup', 'pg_receivewal', 'barman_receive_wal'))
	GROUP BY 1) standbys ON true`

// Replication implements [sqldb.Replicated].
func (f failureTables) Replication(ctx context.Context) (sqldb.Replication, error) {
	r := sqldb.Replication{Standbys: map[string]int64{}}
	err := f.ReadStatement(ctx, "looking at the standbys", func(tx sqldb.Tx) error {
		var name string
		var flushed int64
		var likeArchiver bool
		tx.Each(replicationSQL, nil, []any{&r.Primary, &r.Position, &r.Synchronous, &r.Timeline, &r.Role, &r.Disconnected, &name, &flushed, &likeArchiver}, func() {
			if likeArchiver {
				r.LikeArchivers = append(r.LikeArchivers, name)
			}
			if flushed >= 0 {
				r.Standbys[name] = flushed
			} else if name != "" {
				r.Hidden++
			}
		})
		return nil
	})
	_, connecting := errors.AsType[*pgconn.ConnectError](err)
	answer, answered := errors.AsType[*pgconn.PgError](err)
	transient := errors.Is(err, store.ErrUnreachable) || errors.Is(err, store.ErrBusy)
	if answered && !connecting && !transient { // a managed service may refuse the functions of the query
		return sqldb.Replication{Refusal: answer}, nil
	}
	return r, err
}
