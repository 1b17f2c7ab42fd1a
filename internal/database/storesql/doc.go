// Package storesql has what the PostgreSQL, MySQL and SQLite stores share: filters as
// WHERE clauses, and rows as Go values.
// A query must list its columns in the order in which they are scanned here.
package storesql
