// Package place safely opens an absolute path on a machine where other users may try to redirect it.
//
// A path is walked from "/" one directory at a time. An os.Root holds each directory, so a rename cannot
// affect the part already walked. ".." returns to the previous directory of the walk.
//
// A directory is trusted if it and all directories above it are ours (root or the agent's user owns them)
// and nobody else can write to them. A writable directory with the sticky bit, such as /tmp, passes trust
// on to the entries that are ours. A symbolic link is followed only if it is ours and lies in a trusted
// directory that nobody else can write to, as /var/run does. Any other link causes an error that wraps
// ErrLink.
//
// Only directories and regular files are opened. A device, FIFO or socket causes an error that wraps
// ErrKind. An open never blocks, even on a FIFO that was swapped in after the check.
//
// A file is written as a Draft in the same directory, with mode 0600 until it is complete, and then
// renamed. Readers see either the old file or the new one, except where Draft.Commit must overwrite. On a machine with
// SELinux, new directories and links begin as drafts too, and each draft gets the label for its final name.
//
// A method calls Lock before it reads a file that it may change, and unlocks after the rename.
package place
