package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestVersionIsThatOfTheHoldfastModule(t *testing.T) {
	const embedder = "mod\texample.com/app\tv9.0.0\t\ndep\texample.com/lib\tv8.0.0\t\n"
	for name, c := range map[string]struct{ info, want string }{
		"installed":               {"mod\t" + module + "\tv1.2.3\t\n", "v1.2.3"},
		"without version control": {"mod\t" + module + "\t(devel)\t\n", "dev"},
		"embedded":                {embedder + "dep\t" + module + "\tv1.2.3\t\n", "v1.2.3"},
		"replaced by a fork":      {embedder + "dep\t" + module + "\tv1.2.3\n=>\texample.com/fork\tv1.2.4\t\n", "v1.2.4"},
		"replaced by a directory": {embedder + "dep\t" + module + "\tv1.2.3\n=>\t../holdfast\t(devel)\t\n", "dev"},
		"not recorded":            {embedder, "dev"},
	} {
		info, err := debug.ParseBuildInfo(c.info)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := moduleVersion(info); got != c.want {
			t.Errorf("%s: version is %q, want %q", name, got, c.want)
		}
	}
}
