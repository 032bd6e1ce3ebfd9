// Package nodescript builds the script that a node runs in a state of its provisioning. Node scripts are
// programs below STATEDIR/nodescripts that run on the overlord. Their concatenated output is the node's
// script, so a variable that one part sets is visible to the later parts.
//
// These folders apply to a node in a state, if the node has the field:
//
//	STATEDIR/nodescripts/STATE/all/
//	STATEDIR/nodescripts/STATE/vnfs/VNFS/
//	STATEDIR/nodescripts/STATE/group/GROUP/
//	STATEDIR/nodescripts/STATE/node/NAME/
//
// There are two sets of rules. Documented follows Perceus's documentation (its file MODULES) and fills its
// gaps: every executable script runs, in the order of the base names, and a failure stops the assembly.
// Perceus193 reproduces Perceus 1.9.3 byte for byte: a script replaces one of the same name in a less
// specific folder, some non-executable scripts are sent as they are, and failures go unnoticed.
//
// A Tree lists and explains scripts, an Assembler assembles them, Tree.Lint finds traps, and Install
// writes the built-in scripts.
package nodescript
