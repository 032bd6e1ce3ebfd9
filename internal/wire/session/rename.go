package session

// OrderRename is the method of the order that renames a machine. Its arguments have the key "name".
const OrderRename = "agent.rename"

// MethodRename asks for the certificate of the name that such an order gives: RenameArgs, answered by RenewResult. A
// sub-overlord calls it at its parent twice, and gets no certificate.
const MethodRename = "session.rename"

// RenameArgs names the order, from which the overlord takes both names.
type RenameArgs struct {
	Job string `json:"job"`
	CSR []byte `json:"csr,omitempty"` // A machine sends it for a new key.
	// Local is set by a sub-overlord for an order that did not come from the parent.
	Local *LocalRename `json:"local,omitempty"`
	// Done is set by a sub-overlord once the machine has connected under its new name.
	Done bool `json:"done,omitempty"`
	// Abandon is set by a machine that could not keep its new certificate.
	Abandon bool `json:"abandon,omitempty"`
}

// LocalRename is a rename that an operator has ordered at a site.
type LocalRename struct {
	Old      string `json:"old"`
	New      string `json:"new"`
	Operator string `json:"operator"`
}
