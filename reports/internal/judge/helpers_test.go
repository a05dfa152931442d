package judge_test

import "time"

const second = int64(time.Second)
