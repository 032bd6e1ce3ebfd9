package storage

import (
	"dominion/internal/store/meta"
	"dominion/internal/wire/enrol"
)

// metaBinding holds the binding of each operator's name to single sign-on.
var metaBinding = meta.NewFamily[enrol.Binding]("sso-name/", meta.JSON, meta.Fail)

// metaAccount holds the operator's name of each account of single sign-on.
var metaAccount = meta.NewFamily[string]("sso-account/", meta.Text, meta.Fail)

// Binding implements enrol.BindingTx.
func (t EnrolTx) Binding(name string) (b enrol.Binding, ok bool, err error) {
	return metaBinding.At(name).Get(t.Ctx, t.Tx)
}

// PutBinding implements enrol.BindingTx.
func (t EnrolTx) PutBinding(name string, b enrol.Binding) error {
	if b.Account != "" {
		if err := metaAccount.At(b.Account).Set(t.Ctx, t.Tx, name); err != nil {
			return err
		}
	}
	return metaBinding.At(name).Set(t.Ctx, t.Tx, b)
}

// NameOfAccount implements enrol.BindingTx.
func (t EnrolTx) NameOfAccount(account string) (string, error) {
	name, _, err := metaAccount.At(account).Get(t.Ctx, t.Tx)
	return name, err
}
