// Package callargs has the arguments of the built-in methods that name files on the overlord. Clients write them and
// overlords read them, without linking the modules that run them. It also has the defaults that a client signs.
package callargs
