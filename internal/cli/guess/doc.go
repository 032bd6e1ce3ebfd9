// Package guess finds the command that a user has meant who typed the words of Salt, Ansible, clush or another tool.
// Its functions are asked only after a command line has failed, and they run nothing.
//
// A suggestion repeats the user's values only if every word was understood. Otherwise it has placeholders, because a
// command without the user's --check or --limit would not be safe to paste.
package guess
