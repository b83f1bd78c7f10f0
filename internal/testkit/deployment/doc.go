// Package deployment simulates three machines, each with a data port and a Sentinel port, running
// either Holdfast or Redis with Sentinel. It uses only commands that both support, so a test can
// run the same steps against either.
package deployment
