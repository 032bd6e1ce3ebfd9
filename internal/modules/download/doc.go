// Package download fetches files from the overlord, and returns only bytes that match a signed digest. It is the only
// code that reads module.Env.Blob, because a stolen overlord may send anything, and stop at any time.
//
// Unverified bytes get no name outside the agent's state directory. A small file is verified in memory. A large one
// goes to these places, as far as they exist:
//
//   - A part in the [Stage], if the state directory has room. A later call resumes from it, also after a kill.
//   - A file without a name in the destination's directory (O_TMPFILE). It gets a name after the verification.
//
// On one mount the two are the same file, whose only name is that of the part.
//
// Without the second, the verified part is copied to the destination. With neither, the file is fetched twice: the
// first pass verifies it and notes a digest for each block, and the second writes only blocks that match.
//
// [Shortcuts] save round trips, and their bytes are verified like all others.
//
// A file is always created in its destination's directory, so it has the group, ACL and label of that place.
package download
