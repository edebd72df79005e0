-- The HTTP client of features.py, for wrk with one thread. It sends the requests of a file in turn.
-- Arguments: FILE SECONDS BYTES. In FILE, a line with its length precedes each request. With 0 SECONDS, each
-- request is sent once. A response is an error if its status is not 2xx, or if its body has fewer than BYTES.
-- The last line of the output has the responses, the errors, the seconds, and the CPU seconds of wrk.

local ffi = require("ffi")
ffi.cdef("typedef struct { long seconds, nanoseconds; } moment; int clock_gettime(int, moment *);")
local moment, MONOTONIC = ffi.new("moment"), 1

local requests, seconds, bytes = {}
-- wrk checks the first request, and does not send it.
local sent = -2
local responses, errors, begin, cpu = 0, 0

local function now()
  ffi.C.clock_gettime(MONOTONIC, moment)
  return tonumber(moment.seconds) + tonumber(moment.nanoseconds) / 1e9
end

function init(args)
  local file = assert(io.open(args[1], "rb"))
  for length in file:lines() do requests[#requests + 1] = file:read(tonumber(length)) end
  seconds, bytes = tonumber(args[2]), tonumber(args[3])
end

function request()
  sent = sent + 1
  if seconds == 0 and sent == 0 then begin, cpu = now(), os.clock() end
  if seconds == 0 and sent >= #requests then return "" end
  return requests[sent % #requests + 1]
end

function response(status, _, body)
  if status < 200 or status >= 300 or #body < bytes then errors = errors + 1 end
  -- The first response is not timed, because wrk enlarges its buffer in small steps.
  if not begin then
    begin, cpu = now(), os.clock()
    return
  end
  responses = responses + 1
  if seconds == 0 and responses == #requests or seconds > 0 and now() - begin >= seconds then
    print(responses, errors, now() - begin, os.clock() - cpu)
    -- wrk has no other way to end before its duration, which is in whole seconds.
    os.exit(0)
  end
end
