// Package ownerpath extracts the owner of a session from its serialized value.
package ownerpath
