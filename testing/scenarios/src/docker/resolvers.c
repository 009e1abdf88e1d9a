// Prints an IPv4 address of a name, by the C library that this is linked with.
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>

int main(int count, char **words) {
    struct addrinfo *found;
    if (count != 2 || getaddrinfo(words[1], NULL, NULL, &found) != 0) {
        return 1;
    }
    for (; found; found = found->ai_next) {
        if (found->ai_family == AF_INET) {
            return puts(inet_ntoa(((struct sockaddr_in *)found->ai_addr)->sin_addr)) < 0;
        }
    }
    return 1;
}
