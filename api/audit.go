package api

// Export formats of the audit log.
const (
	FormatCSV       = "csv"
	FormatJSONLines = "jsonl" // one JSON record per line
)
