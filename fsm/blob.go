package fsm

// Blob says which nodes hold a content-addressed file.
type Blob struct {
	Digest    string   `json:"digest"`
	Size      int64    `json:"size"`  // bytes
	Nodes     []string `json:"nodes"` // nodes that store the blob, sorted
	CreatedAt Time     `json:"created_at"`
	Retired   bool     `json:"retired,omitempty"` // a deployment that referenced the blob has been pruned
	Indexes
}

// MaxVoters is the largest number of nodes that vote. It also bounds the copies of a blob; see Copies.
const MaxVoters = 5

// Copies returns how many nodes of a cluster must hold a blob. Content then survives as many failures as the quorum does.
func Copies(nodes int) int { return Majority(min(nodes, MaxVoters)) }

// Majority returns how many of n nodes must hold a blob before it counts as stored: more than half, or all if n is less
// than 3.
func Majority(n int) int {
	if n < 3 {
		return n
	}
	return n/2 + 1
}
