// Package overlordtest has the tests of a whole overlord, and their helpers. They talk to an overlord from package
// fleettest, as operators, machines, nodes and sub-overlords do. Beside a part's own tests, they would make Go compile
// every package between that part and fleettest again. A test that needs only one part lies beside it, and takes its
// Core from package coretest.
package overlordtest
