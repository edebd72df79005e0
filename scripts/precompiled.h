// The headers of the C++ library that most files of BoringSSL include (scripts/precompiled.sh).
#include <algorithm>
#include <array>
#include <atomic>
#include <iterator>
#include <limits>
#include <memory>
#include <optional>
#include <string_view>
#include <type_traits>
#include <utility>
