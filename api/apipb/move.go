package apipb

// AddressHeader is the response header in which an overlord names its new address. See MoveService.
const AddressHeader = "Dominion-Address"
