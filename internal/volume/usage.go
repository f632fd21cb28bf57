package volume

// Usage is the amount of data in a volume.
type Usage struct {
	Bytes   int64 `json:"bytes"`   // the total size of its files
	Entries int64 `json:"entries"` // the number of files, directories and links; 0 for an empty volume
	// Modified is the latest modification time of those entries, in Unix milliseconds.
	Modified int64 `json:"modified,omitempty"`
}
