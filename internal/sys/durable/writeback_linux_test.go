package durable_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/testkit"
)

// WriteFile fails if the disk rejects part of a large file, even though later writes succeed.
func TestWriteFileReportsWritebackErrors(t *testing.T) {
	if testing.Short() {
		t.Skip("mounts file systems")
	}
	if !testkit.Sandbox(t) {
		return
	}
	if os.Geteuid() != 0 {
		testkit.Unavailable(t, "only root can mount an image")
	}
	const part = 2 << 20
	dir := t.TempDir()
	image, path := filepath.Join(dir, "image"), filepath.Join(dir, "disk", "f")
	sh := func(script string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	const empty = `mkfs.ext4 -qF -E nodiscard -U 11111111-1111-1111-1111-111111111111 -J size=4 image; fallocate -l 32M image; `
	var data []byte
	for i := range byte(4) {
		data = append(data, bytes.Repeat([]byte{'a' + i}, part)...)
	}
	sh(`mount -t tmpfs -o size=34M tmpfs . && cd "$PWD" && fallocate -l 32M image && mkdir disk; ` + empty + `mount -o loop image disk`)
	defer sh(`umount disk; cd /; umount "$OLDPWD"`)
	if err := durable.WriteFile(path, data); err != nil {
		t.Fatal(err)
	}
	sh(`umount disk`)
	disk, err := os.ReadFile(image)
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(disk, data[part:2*part])
	if at < 0 {
		t.Fatal("the second part of the file is not contiguous")
	}
	// A freshly created file system allocates the same blocks to the file. Make writes to those
	// blocks fail by punching a hole in the image and filling the tmpfs that holds it.
	sh(empty + `fallocate -p -o ` + strconv.Itoa(at) + ` -l ` + strconv.Itoa(part) + ` image; cat /dev/zero > rest || true; mount -o loop image disk`)
	if durable.WriteFile(path, data) != nil {
		return
	}
	sh(`umount disk; mount -o loop image disk`) // drop the page cache
	if got, err := os.ReadFile(path); !bytes.Equal(got, data) {
		t.Errorf("WriteFile succeeded although part of the file was lost: %v", err)
	}
}
