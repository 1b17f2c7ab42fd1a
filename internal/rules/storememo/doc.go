// Package storememo names the memos that serve and the console keep in the failure store, and that the store itself reads.
package storememo
