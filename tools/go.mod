module margay.dev/tools

go 1.26.4

tool margay.dev/tools/testlog
