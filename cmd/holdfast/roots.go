package main

// The container image has no CA certificates, but backups must verify the S3 endpoint. These roots
// are used only if the system has none.
import _ "golang.org/x/crypto/x509roots/fallback"
