-- The requests of the groups `http` and `peers`, for wrk with one thread. over_http.py passes these arguments:
--
--     insert WARM_UP_S MEASURED_S FIRST    inserts unique numbers from FIRST on, so that lost and repeated rows show
--     etcd WARM_UP_S MEASURED_S FIRST      the same as keys of etcd
--     dqlite WARM_UP_S MEASURED_S FIRST    the same as keys of dqlite-demo
--     read WARM_UP_S MEASURED_S KEYS       reads random keys from 1 to KEYS
--
-- No request is sent after the measured time, so the last ones are answered before wrk ends. The output ends with the
-- three lines of `run` in script.c. Its fourth number is that of the requests, and its latencies are the percentiles.
local ffi = require("ffi")
ffi.cdef("int clock_gettime(int clock, long time[2]);")

local CLOCK_MONOTONIC, FOREVER_MS = 1, 1e9
local time = ffi.new("long[2]")
local EXPECTED = {insert = '"rows_affected":1', etcd = '"revision"', dqlite = "done", read = '"values"'} -- in an answer
local work, from, ends, first_or_keys, client
sent, acknowledged, measured, failures, failure = 0, 0, 0, 0, "" -- global, so that done() can read them

local function now()
    ffi.C.clock_gettime(CLOCK_MONOTONIC, time)
    return tonumber(time[0]) + tonumber(time[1]) / 1e9
end

function setup(thread)
    client = thread
end

function init(args)
    work = args[1]
    from = now() + args[2]
    ends = from + args[3]
    first_or_keys = tonumber(args[4])
    wrk.headers["Content-Type"] = "application/json"
end

function delay()
    return now() < ends and 0 or FOREVER_MS
end

function request()
    sent = sent + 1
    local name = string.format("%020.0f", first_or_keys + sent)
    if work == "insert" then
        return wrk.format("POST", "/db/execute", nil, '[["INSERT INTO foo(name) VALUES(?)","' .. name .. '"]]')
    elseif work == "etcd" then -- it expects base64, and any 20 digits are that
        return wrk.format("POST", "/v3/kv/put", nil, '{"key":"' .. name .. '"}')
    elseif work == "dqlite" then
        return wrk.format("PUT", "/" .. name, nil, "")
    end
    local body = string.format('[["SELECT name FROM p WHERE id = ?",%d]]', math.random(first_or_keys))
    return wrk.format("POST", "/db/query?level=linearizable", nil, body)
end

function response(status, _, body)
    if status ~= 200 or not body:find(EXPECTED[work], 1, true) or body:find('"error"', 1, true) then
        failures = failures + 1
        failure = status .. ": " .. body:sub(1, 180):gsub("\n$", ""):gsub("\n", " ")
        return
    end
    acknowledged = acknowledged + 1
    local at = now()
    if at >= from and at < ends then
        measured = measured + 1
    end
end

function done(summary, latency)
    local lost = summary.errors.connect + summary.errors.read + summary.errors.write
    print(client:get("acknowledged"), client:get("measured"), client:get("failures") + lost, client:get("sent"))
    print(lost > 0 and "a connection has failed" or client:get("failure"))
    for percent = 0.5, 99.5 do
        io.write(string.format("%.0f ", latency:percentile(percent) * 1000))
    end
    print()
end
