package api

import "kontiki/errs"

// ErrorBody is the response to every request that is rejected or fails.
type ErrorBody struct {
	Error Error `json:"error"`
}

// Error is an errs.Error with the ID of its request.
type Error struct {
	errs.Error
	RequestID string `json:"request_id,omitempty"`
}
