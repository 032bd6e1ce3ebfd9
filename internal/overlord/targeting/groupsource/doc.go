// Package groupsource asks a site's programs for the members of groups, such as those of a batch system,
// an inventory or a directory service. In a target such a group is @SOURCE/GROUP.
//
// # The program
//
// Each executable file in the directory is a source with the file's lower-case name. It is called as
//
//	FILE members GROUP     prints the names and ranges of the group's members
//	FILE list              prints the names of the groups that it knows, for people and completion
//
// It runs as the overlord's user in /, without a shell. Its standard input is empty, and its environment
// has only PATH and LC_ALL=C. GROUP is passed as it was typed: at most 64 letters, digits, dots, hyphens
// and underscores, with no leading hyphen.
//
// The output is a list for target.ReadList: names and ranges such as web[01-20], separated by spaces,
// commas or line ends; "#" begins a comment. Exit status 0 means that the group is known (it may be
// empty), and 4 that it is not. Any other status is a failure, which is reported with the start of
// standard error. A comment before the first name may set how long the answer is cached: "# life: 5m", at
// most 24 h. The default is Options.Life. Failures are cached for 5 s.
//
// # Limits
//
// An answer may have at most 16 MiB and must arrive within Options.Timeout. Otherwise the program and its
// process group are killed. At most 4 programs run at a time. A program must be a regular file, not a
// link. Root or the overlord's user must own the file and its directory, and nobody else may write to them
// or replace them through a directory above.
package groupsource
