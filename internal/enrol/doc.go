// Package enrol asks for certificates and grants them.
//
// The asking side is [Ask]: it knows the fleet's root by a pin, believes no
// server but an overlord under that root, sends a certificate request and asks
// again until it is granted or refused.
//
// The granting side is a [Registrar] over a [Store]. A request is answered by
// the first of these that applies:
//
//	the key has a valid certificate of that name    the same certificate again
//	the key was revoked                             rejected
//	the key has a certificate that nobody believes,
//	by its dates to come or by its issuing CA       granted
//	the key's newest certificate was a short one,
//	and was granted less than 90 days ago           granted
//	a token that counts came along                  granted
//	another token did, and the key never had a
//	certificate of that name                        the token is refused
//	an operator rejected the request                rejected
//	an autosign rule covers a new minion            granted
//	otherwise                                       held for an operator
//
// A minion's name that is in use by another key is never signed but with a
// token or by an operator who says that the old certificate be replaced.
// A machine whose certificate ended while it was away is therefore held, whatever has
// become of its token. Whatever changes is one transaction with its record in the audit log.
package enrol
