// Package browsecmd implements the commands that leave messages in their queues: parked, peek, show and try.
package browsecmd
