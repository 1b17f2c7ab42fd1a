package main

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// databaseCPU is the CPU time that the database has used so far.
type databaseCPU struct {
	connections map[string]time.Duration // by pid
	ended       time.Duration            // of processes that have ended, such as the workers of a parallel query
}

func (c databaseCPU) connectionsSince(before databaseCPU) (used time.Duration) {
	for pid, now := range c.connections {
		if was, ok := before.connections[pid]; ok {
			used += now - was
		}
	}
	return used
}

// backendCPU returns zeros unless the database runs on this machine and lists its connections.
func (g *testbed) backendCPU(ctx context.Context) databaseCPU {
	used := databaseCPU{connections: map[string]time.Duration{}}
	rows, err := g.pool.Query(ctx, "SELECT pid::text FROM pg_stat_activity WHERE backend_type = 'client backend'")
	if err != nil {
		return used
	}
	pids, _ := pgx.CollectRows(rows, pgx.RowTo[string]) // what is missing is not counted
	for _, pid := range pids {
		if parent, own, _ := processCPU(pid); parent != "" {
			used.connections[pid] = own
			_, _, used.ended = processCPU(parent)
		}
	}
	return used
}

// processCPU returns the parent of a process, its CPU time, and that of its ended children.
func processCPU(pid string) (parent string, own, children time.Duration) {
	content, err := os.ReadFile(filepath.Join("/proc", pid, "stat"))
	_, after, ok := strings.Cut(string(content), ") ")
	if err != nil || !ok {
		return "", 0, 0
	}
	fields := strings.Fields(after)
	ticks := func(i int) time.Duration {
		n, _ := strconv.Atoi(fields[i])
		return time.Duration(n) * 10 * time.Millisecond
	}
	return fields[1], ticks(11) + ticks(12), ticks(13) + ticks(14)
}
