package verify

import "testing"

func TestBankChecker(t *testing.T) {
	for reply, want := range map[string]string{
		"*$-7 $3 $null $4 $0": "",
		"*$-7 $3 $null $0 $0": "total of -4",
		"*null":               "want 5 balances",
	} {
		expectAnomaly(t, checkBalances(Result{Reply: parseTestReply(reply)}), want)
	}
	for executed, want := range map[int64]string{9: "P1", 10: "", 12: "", 13: "P5"} {
		expectAnomaly(t, checkTransfers(executed, 10, 2), want)
	}
}
