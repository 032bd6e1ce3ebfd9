// Package call holds the types that every part of Dominion shares: machine names, job ids, failure codes,
// the order that an operator signs, the Merkle tree that binds it to an exact set of machines, and the
// result of one call.
//
// It does no I/O. From this module it imports only the generated messages and their encoder.
package call
