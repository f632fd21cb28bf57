package api

// Version is the response to GET /api/version.
type Version struct {
	Version string `json:"version"`
	Node    string `json:"node"` // ID of the responding node
	Cluster string `json:"cluster"`
	Go      string `json:"go"`
}
