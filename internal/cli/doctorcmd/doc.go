// Package doctorcmd implements holdfast doctor, topology and rules.
package doctorcmd
