// Package servecmd implements holdfast serve and health.
package servecmd
