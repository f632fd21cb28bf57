package fsm

// Tombstone records the removal of an object, so that the PostgreSQL mirror can apply the removal.
type Tombstone struct {
	Table string `json:"table"`
	Key   string `json:"key"`
	// Last is the CBOR encoding of the object's last state. It is empty once the mirror has that state.
	Last []byte `json:"-" cbor:"last,omitempty"`
	Indexes
}
