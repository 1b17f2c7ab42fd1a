// Package cmdutil holds what all commands share: the environment, the global flags, printing,
// prompts, exit codes and the flags that several command families use.
package cmdutil
