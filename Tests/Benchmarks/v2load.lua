-- The puts of v2large.py, for wrk with one thread. Each key gets one, and then wrk ends.
-- Arguments: PATH BODY KEYS EXPIRY. In PATH, %d stands for the number of a key. Unless EXPIRY is 0, the keys expire
-- in that second of Unix time. The last line of the output has the number of successes.

local path, body, keys, expiry
local headers = {["Content-Type"] = "application/x-www-form-urlencoded"}
-- wrk checks the first request, and does not send it.
local number = -2
local successes, errors = 0, 0

function init(args)
  path, body, keys, expiry = args[1], args[2], tonumber(args[3]), tonumber(args[4])
end

function request()
  number = number + 1
  if number >= keys then return "" end
  local form = expiry == 0 and body or body .. "&ttl=" .. math.max(expiry - os.time(), 1)
  return wrk.format("PUT", path:format(number % keys), headers, form)
end

function response(status)
  if status >= 200 and status < 300 then successes = successes + 1 else errors = errors + 1 end
  if successes + errors == keys then
    print(successes)
    -- wrk has no other way to end before its duration.
    os.exit(0)
  end
end

function done(summary)
  print(summary.requests - summary.errors.status)
end
