package engine

import "regexp"

// rateLimit matches the registry API's error code, the text of status 429, and the wording of Docker Hub, Amazon ECR
// and Google Artifact Registry. Engines report these errors only as text, without a status code.
var rateLimit = regexp.MustCompile(`(?i)toomanyrequests:|too many requests|pull rate limit|(rate|data limit|quota) exceeded|status(:| code:?)? 429\b`)

// IsRateLimit reports whether the text of a pull error says that the registry is rate limiting.
func IsRateLimit(text string) bool { return rateLimit.MatchString(text) }
