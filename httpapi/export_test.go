package httpapi

// Document returns the OpenAPI document.
var Document = document
