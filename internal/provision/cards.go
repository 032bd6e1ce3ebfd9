package provision

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"dominion/internal/provision/mac"
)

// NoAddress stands in MAC=ADDRESS for a card that gets no fixed address, not even the node's.
const NoAddress = "none"

// parseCards reads a list for ParseMACs in which a card may be written MAC=ADDRESS. ips has these addresses by
// card. The empty text there makes the card share the node's address.
func parseCards(list string) (macs []string, ips map[string]string, err error) {
	var plain []string
	ips = make(map[string]string)
	for part := range strings.SplitSeq(list, ",") {
		cards, text, found := strings.Cut(part, "=")
		if plain = append(plain, cards); !found {
			continue
		}
		card, err := mac.ParseCard(cards)
		if err != nil {
			return nil, nil, err
		}
		if text = strings.ToLower(strings.TrimSpace(text)); text != "" && text != NoAddress {
			if text, err = parseIP(text); err != nil {
				return nil, nil, err
			}
		}
		hw := strings.ToUpper(card.String())
		if had, ok := ips[hw]; ok && had != text {
			return nil, nil, fmt.Errorf("the network card %s has two different IP addresses", hw)
		}
		ips[hw] = text
	}
	macs, err = ParseMACs(strings.Join(plain, ","))
	return macs, ips, err
}

func parseIP(text string) (string, error) {
	ip, err := netip.ParseAddr(strings.TrimSpace(text))
	if err != nil || !ip.Is4() || ip.IsUnspecified() || ip.IsMulticast() {
		return "", fmt.Errorf("ip %.60q is not a valid IPv4 host address, such as 10.1.0.7", text)
	}
	return ip.String(), nil
}

// cardIPs returns CardIPs as a new map, by MAC address.
func (n *Node) cardIPs() map[string]string {
	ips := make(map[string]string)
	for _, pair := range n.CardIPs {
		hw, ip, _ := strings.Cut(pair, "=")
		ips[hw] = ip
	}
	return ips
}

// joinCardIPs returns MAC=ADDRESS for each of the cards that ips has.
func joinCardIPs(macs []string, ips map[string]string) (pairs []string) {
	for _, hw := range macs {
		if ip, ok := ips[hw]; ok {
			pairs = append(pairs, hw+"="+ip)
		}
	}
	return pairs
}

// setMACs replaces the cards. A card that stays keeps its address. The new cards take over the addresses of
// the lost cards of their kind, in order, as they do after a repair.
func (n *Node) setMACs(macs []string) {
	ips := n.cardIPs()
	lost := slices.DeleteFunc(n.MACs(), func(hw string) bool { return slices.Contains(macs, hw) })
	for _, hw := range macs {
		i := slices.IndexFunc(lost, func(old string) bool { return len(old) == len(hw) })
		if i < 0 || n.HasMAC(hw) {
			continue
		}
		if ip, ok := ips[lost[i]]; ok {
			ips[hw] = ip
		}
		lost = slices.Delete(lost, i, i+1)
	}
	n.HWAddr, n.OtherMACs = macs[0], append([]string(nil), macs[1:]...)
	n.CardIPs = joinCardIPs(macs, ips)
}

// changeCards applies the cards and addresses of a checked change.
func (n *Node) changeCards(c Change) error {
	if c.MACs != nil {
		n.setMACs(c.MACs)
	}
	if c.IP != nil {
		n.IP, _ = netip.ParseAddr(*c.IP) // the empty text gives no address
	} else if first, err := netip.ParseAddr(c.cardIPs[n.HWAddr]); err == nil {
		n.IP = first
	}
	ips, users := n.cardIPs(), map[string]int{addressText(n.IP): 1}
	for _, hw := range n.MACs() {
		if ip, ok := c.cardIPs[hw]; ok {
			ips[hw] = ip
		}
		users[ips[hw]]++
	}
	for hw, ip := range ips {
		switch infiniBand := len(hw) > len(n.HWAddr); {
		case ip == "", infiniBand && ip == NoAddress, !infiniBand && ip == addressText(n.IP):
			delete(ips, hw)
		case infiniBand && users[ip] > 1:
			return fmt.Errorf("%s is assigned to two network cards; an InfiniBand port needs an address of its own", ip)
		}
	}
	n.CardIPs = joinCardIPs(n.MACs(), ips)
	return nil
}

// fixedIPs returns the fixed addresses of all cards, each once.
func (n *Node) fixedIPs() []string {
	all := []string{addressText(n.IP)}
	for _, pair := range n.CardIPs {
		if _, ip, _ := strings.Cut(pair, "="); !slices.Contains(all, ip) {
			all = append(all, ip)
		}
	}
	return slices.DeleteFunc(all, func(ip string) bool { return ip == "" || ip == NoAddress })
}
