package delivery

// confirmLocked calls the message's OnConfirmed, or withholds it while another machine may use the peer's name.
func (d *Sender) confirmLocked(p *peer, m *Message) {
	if m.OnConfirmed == nil {
		return
	}
	if !d.haveTwinsConfirmedLocked(p) {
		d.withheld[p] = m
		return
	}

	delete(d.withheld, p)
	m.OnConfirmed()
}

// releaseWithheldLocked passes on the confirmations that no longer wait for a twin.
func (d *Sender) releaseWithheldLocked() {
	for p, m := range d.withheld {
		if d.peers[p.session] == nil || !p.hasConfirmed() {
			delete(d.withheld, p)
		} else {
			d.confirmLocked(p, m)
		}
	}
}

// haveTwinsConfirmedLocked reports whether all other machines with the peer's name have the present state.
func (d *Sender) haveTwinsConfirmedLocked(p *peer) bool {
	name := p.session.Peer().Name
	for _, s := range d.co.Fleet.AllSessionsOf(name) {
		if twin := d.peers[s]; twin != p && (twin == nil || !twin.hasConfirmed()) {
			return false
		}
	}
	return !d.co.Fleet.IsTwinOffline(name)
}
