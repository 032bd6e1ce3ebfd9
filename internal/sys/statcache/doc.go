// Package statcache remembers the results of stat(2) until the kernel reports a change (inotify(7)). Asking about fifty
// unchanged files then costs one system call. It exists only on Linux.
//
// A result is remembered only if the cache can watch every folder and link on the way to the file, and each is on a
// file system that no other machine changes. Any other file is asked for each time, as all are without inotify.
package statcache
