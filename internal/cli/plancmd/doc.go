// Package plancmd implements holdfast plan, and runs a replay, a discard or an edit of stored messages as a plan.
package plancmd
