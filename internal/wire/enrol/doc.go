// Package enrol asks for certificates and grants them.
//
// The asking side is [Ask]. It knows the fleet's root by a pin and trusts only an overlord under that
// root. It repeats its certificate request until that is granted or refused.
//
// The granting side is a [Registrar] over a [Store]. A request is answered by
// the first of these that applies:
//
//	the key was revoked, under any name             rejected
//	the key has a valid certificate of that name    the same certificate again
//	the key has another name                        held; an operator's is rejected
//	the key's certificate is not valid yet, or
//	its issuing CA has been replaced                granted
//	the key has a member's newest certificate,
//	which has expired since the [Cutoffs], and
//	its machine is not retired                      granted
//	the request has a valid token                   granted; an ephemeral one yields to a rejection
//	it has another token, and the key never had a
//	certificate of that name                        the token is refused
//	an operator rejected the request                rejected
//	an autosign rule covers a new minion            granted
//	otherwise                                       held for an operator
//
// A minion's name that another key uses is signed only if a token or an operator says to replace the old
// certificate, or if an ephemeral token takes the name of a retired machine of its pool. A machine whose certificate
// expired before the cutoffs is held, not refused, if its token is no longer valid. Each change is one transaction
// together with its record in the audit log.
package enrol
