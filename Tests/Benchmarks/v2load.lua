-- The requests of v2bench.py, for wrk with one thread. They visit the keys of one directory in turn.
-- Arguments: METHOD PATH BODY KEYS ONCE EXPIRY. In PATH, %d stands for the number of a key. If ONCE is 1,
-- wrk ends when each key has had one request. Unless EXPIRY is 0, the keys expire in that second of Unix time.
-- The last line of the output has the successes, the errors, and the seconds (0 with ONCE).

local method, path, body, keys, once, expiry
local headers = {["Content-Type"] = "application/x-www-form-urlencoded"}
-- wrk checks the first request, and does not send it.
local number = -2
local successes, errors = 0, 0

local function count_response(status)
  if status >= 200 and status < 300 then successes = successes + 1 else errors = errors + 1 end
  if successes + errors == keys then
    print(successes, errors, 0)
    -- wrk has no other way to end before its duration.
    os.exit(0)
  end
end

function init(args)
  method, path, body = args[1], args[2], args[3]
  keys, once, expiry = tonumber(args[4]), args[5] == "1", tonumber(args[6])
  -- With this function, wrk copies each response, which would slow down the lists.
  if once then response = count_response end
end

function request()
  number = number + 1
  if once and number >= keys then return "" end
  local form = expiry == 0 and body or body .. "&ttl=" .. math.max(expiry - os.time(), 1)
  return wrk.format(method, path:format(number % keys), headers, form ~= "" and form or nil)
end

function done(summary)
  local failed = summary.errors
  print(summary.requests - failed.status, failed.status + failed.connect + failed.read + failed.write,
        summary.duration / 1e6)
end
