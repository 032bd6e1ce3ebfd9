package session

// MethodInventory gives the overlord an inventory.Report, and is answered by an inventory.Receipt.
const MethodInventory = "session.inventory"

// MethodInventories asks a sub-overlord about the inventories of its own machines: InventoriesArgs, answered by the
// bytes of an apipb.InventoryResponse.
const MethodInventories = "session.inventories"

// InventoriesArgs has a question, and names the overlord that answers it.
type InventoriesArgs struct {
	Path     []string `json:"path,omitempty"`    // It is as in MapArgs.
	Machines string   `json:"machines"`          // They are folded.
	Changes  bool     `json:"changes,omitempty"` // It asks for changes instead of items.
	Request  []byte   `json:"request"`           // It is an encoded apipb.InventoryRequest.
	Grouped  bool     `json:"grouped,omitempty"` // Grouped replaces that field of Request.
}
